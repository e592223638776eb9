"""A connection that is reset before its TLS handshake does not fail a later test."""

import gc
import select
import socket
import ssl
import warnings

import pytest

from tests.support.providers.peers import reset_on_close


def test_the_socket_is_closed_and_not_left_to_the_garbage_collector():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        with listener.accept()[0] as peer:
            reset_on_close(peer)
    select.select([client], [], [], 10)

    with client, warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        with pytest.raises(ConnectionResetError):
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(client, server_hostname="peer")
        gc.collect(1)
    assert [str(each.message) for each in caught] == []
