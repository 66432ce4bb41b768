"""The process that makes the test reads for disks.py. It runs as a script, without access to our packages.

Its input is a SOCK_SEQPACKET socket. A request is "SERIAL PATH". It is answered by "SERIAL began THREAD_ID", and by
"SERIAL ended ERRNO" once the device is closed again: `lvchange -an` fails while it is open. One thread always waits for
the next request, so a disk that hangs delays no other. The process ends when the daemon closes the socket.
"""

import mmap
import os
import threading

_BLOCK = 4096
_SOCKET = 0


def _read_first_block(path: bytes, block: mmap.mmap) -> int:
    try:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
        try:
            os.readv(fd, [block])
        finally:
            os.close(fd)
    except OSError as error:
        return error.errno or 0
    return 0


def _serve(spare: threading.Semaphore) -> None:
    """Serve requests. `spare` counts the other threads that wait for one."""
    block = mmap.mmap(-1, _BLOCK)  # aligned, as O_DIRECT requires
    try:
        while request := os.read(_SOCKET, _BLOCK):
            if not spare.acquire(blocking=False):
                threading.Thread(target=_serve, args=(spare,)).start()
            serial, _, path = request.partition(b" ")
            os.write(_SOCKET, b"%s began %d" % (serial, threading.get_native_id()))
            result = _read_first_block(path, block)
            spare.release()
            os.write(_SOCKET, b"%s ended %d" % (serial, result))
    finally:
        os._exit(0)  # without waiting for the threads that hang


if __name__ == "__main__":
    _serve(threading.Semaphore(0))
