"""Monitor and service lock, from a daemon's start to its end."""

import asyncio
from contextlib import closing

from libo2cb.kernel.dlm.lockspaces import DlmLockspaces
from libo2cb.kernel.dlm.port import Waits
from libo2cb.kernel.locks import LockDirectory
from ocfs2_controld.core.events import LockspaceWaits
from ocfs2_controld.drivers.dlm.monitor import Monitor
from tests.kernel.dlm_lab import PATIENCE, dlm_lab


def test_join_during_the_daemons_final_exit_is_refused(tmp_path):
    async def live():
        stirred = asyncio.Event()
        presence = Monitor(lockspaces, locks, print, claim=0)
        await presence.open(stirred.set)
        assert locks.claim_service() is None
        program = lab.join("F")
        await asyncio.wait_for(stirred.wait(), PATIENCE)
        assert presence.poll() == [LockspaceWaits("F", Waits.JOIN)]
        await presence.close(for_good=True)
        return program

    with dlm_lab(tmp_path) as lab, closing(DlmLockspaces(lab.fs)) as lockspaces:
        lab.up()
        locks = LockDirectory(tmp_path / "run")
        assert asyncio.run(live()).answer() == "ESHUTDOWN"
        lockspaces.close_monitor()
        locks.claim_service().close()
