"""The recovery threads in /proc. tests/real/vm/test_large_cache.py has real ones."""

import pytest

from libo2cb.kernel.dlm import recoverd


@pytest.mark.parametrize("lists_children", [True, False])
@pytest.mark.parametrize(
    ("stat", "computing"),
    [
        (b"70 (dlm_recoverd) R 2 0 0", True),
        (b"70 (dlm_recoverd) S 2 0 0", False),
        (b"70 (dlm_recoverd) D 2 0 0", False),
        (b"70 (dlm_recoverd) R 2345 70 70", False),
        (b"70 (kworker/\xd0) R 2 0 0", False),
    ],
)
def test_only_a_running_kernel_thread_of_that_name_counts(tmp_path, lists_children, stat, computing):
    for directory in ("70", "69", "2/task/2"):  # 69 has just exited
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "70/stat").write_bytes(stat)
    (tmp_path / "70/comm").write_bytes(stat.split()[1].strip(b"()") + b"\n")
    (tmp_path / "70/status").write_bytes(b"Pid:\t70\nPPid:\t%s\n" % stat.split()[3])
    if lists_children:
        (tmp_path / "2/task/2/children").write_text("69 70 ")
    assert recoverd.is_computing(tmp_path) == computing
