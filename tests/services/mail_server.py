"""A mail server: mail_server.py PORT DIRECTORY CERTIFICATES PLAIN_PORT. The first port demands TLS and a password.

Letters are appended to a file for each recipient. `unknown` is rejected, `full` is always deferred, `grey` once."""

import os
import signal
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

PORT, DIRECTORY, CERTIFICATES = int(sys.argv[1]), sys.argv[2], sys.argv[3]


class Letters:
    is_grey = True

    async def handle_RCPT(self, server, session, envelope, address, options):
        with open(os.path.join(DIRECTORY, "recipients"), "a") as recipients:
            print(address, file=recipients)
        if address.startswith("unknown@"):
            return "550 5.1.1 No such user"
        if address.startswith("full@"):
            return "452 4.2.2 Mailbox full"
        if address.startswith("grey@") and self.is_grey:
            self.is_grey = False
            return "450 4.2.0 Greylisted"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        for address in envelope.rcpt_tos:
            with open(os.path.join(DIRECTORY, address), "ab") as letters:
                letters.write(envelope.content)
        return "250 OK"


def login(server, session, envelope, mechanism, data):
    return AuthResult(success=(data.login, data.password) == (b"cron", b"secret"), handled=False)


context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
context.load_cert_chain(CERTIFICATES + "/server.pem", CERTIFICATES + "/server.key")
Controller(
    Letters(),
    hostname="127.0.0.1",
    port=PORT,
    authenticator=login,
    auth_required=True,
    tls_context=context,
    require_starttls=True,
).start()
Controller(Letters(), hostname="127.0.0.1", port=int(sys.argv[4])).start()
signal.pause()
