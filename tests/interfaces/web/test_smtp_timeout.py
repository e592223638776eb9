"""When the SMTP listener ends a connection for its silence, on a simulated clock."""

import asyncio
import socket

import pytest

from notify.web.smtp.aiosmtpd_internals import SubmissionProtocol

pytestmark = pytest.mark.unit

TIMEOUT = 300


class Loop(asyncio.SelectorEventLoop):
    skipped = 0

    def time(self):
        return super().time() + self.skipped

    async def skip(self, seconds):
        self.skipped += seconds
        await asyncio.sleep(0.01)


class SlowToAccept(SubmissionProtocol):
    def on_reply(self, reply):
        pass

    async def take_message(self, pieces):
        assert [each async for each in pieces]
        self.pause_timeout()
        for _ in range(3):
            await self.loop.skip(TIMEOUT)
        return "250 OK"


def test_each_command_restarts_the_timeout_and_accepting_a_message_does_not_count():
    async def converse():
        loop, (ours, theirs) = asyncio.get_running_loop(), socket.socketpair()
        session = SlowToAccept(object(), hostname="mail.example", timeout=TIMEOUT, loop=loop)
        await loop.connect_accepted_socket(lambda: session, ours)
        reader, writer = await asyncio.open_connection(sock=theirs)
        replies = [await reader.readline()]
        for line in ("MAIL FROM:<a@example.com>", "RCPT TO:<b@example.com>", "DATA", "Hi\r\n."):
            await loop.skip(TIMEOUT * 0.6)
            writer.write(f"{line}\r\n".encode())
            replies.append(await reader.readline())
        await loop.skip(TIMEOUT)
        replies.append(await reader.read())
        writer.close()
        await session.closed
        return [int(each[:3]) for each in replies]

    with asyncio.Runner(loop_factory=Loop) as runner:
        assert runner.run(converse()) == [220, 250, 250, 354, 250, 421]
