"""The controller gets "not ready" at the start, and then each change once."""

import asyncio

from libo2cb.fence.method import FenceMethod
from libo2cb.fence.secret_file import DeviceError
from ocfs2_controld.core.plugin import PluginSpec
from ocfs2_controld.plugins.fence_devices import readiness
from ocfs2_controld.runtime.plugin_host import PluginSlot
from tests.unit.ocfs2_controld.plugin_support import A, host_of, state_of


def test_mounts_wait_until_the_method_is_ready_and_again_when_it_is_not(tmp_path, monkeypatch):
    stopped = DeviceError("sbd is not watching", "start it")
    answers = [stopped, stopped, None, None, OSError("no /proc")]

    def check_ready(_):
        if trouble := answers.pop(0) if len(answers) > 1 else answers[0]:
            raise trouble

    monkeypatch.setattr(FenceMethod, "check_ready", check_ready)
    monkeypatch.setattr(readiness, "INTERVAL_SECONDS", 0)

    async def watch():
        reported = asyncio.Queue()
        host = host_of((), tmp_path, post=reported.put_nowait)
        plugin = readiness.ReadinessWatch(PluginSlot(host, PluginSpec("sbd", "", bool, "")))
        await plugin.start()
        first = reported.get_nowait()
        plugin.update(state_of(A))
        return [first] + [await asyncio.wait_for(reported.get(), 60) for _ in range(3)]

    reported = asyncio.run(watch())
    assert [(bool(each.why), each.do) for each in reported] == [(True, ""), (True, "start it"), (False, ""), (True, "")]
    assert all(each.may_fence for each in reported)
