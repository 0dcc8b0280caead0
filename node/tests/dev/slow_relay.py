"""A TCP relay on loopback that makes a server respond slowly."""

import contextlib
import socket
import socketserver
import threading
import time


def copy(source, target, delay, size=65536):
    with contextlib.suppress(OSError):
        while source.recv(1, socket.MSG_PEEK):
            time.sleep(delay)
            target.sendall(source.recv(size))
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def delayed(address, delay, rate=None):
    """Yields a host:port at which everything that the server sends arrives `delay` seconds later. With `rate`, the
    server also receives at most that many bytes per second."""
    upstream = (4096 / rate, 4096) if rate else (0,)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(tuple(address.rsplit(":", 1))) as server:
                threading.Thread(target=copy, args=(self.request, server, *upstream), daemon=True).start()
                copy(server, self.request, delay)

    class Relay(socketserver.ThreadingTCPServer):
        daemon_threads = True
        request_queue_size = 128

    with Relay(("127.0.0.1", 0), Handler) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{relay.server_address[1]}"
        finally:
            relay.shutdown()
