"""Unmodified programs with the PKCS#11 module."""

import os
import re
import socket
import ssl
import subprocess
from signal import SIGHUP

from cluster import PATIENCE_S, conclave, needs_download, run
from cryptoki import MODULE, ModuleCase

NGINX = """
daemon off; pid {at}/pid; error_log {at}/log; worker_processes 2; {user}
ssl_engine pkcs11;
{variables}
events {{}}
http {{
    access_log off;
    client_body_temp_path {at}; proxy_temp_path {at}; fastcgi_temp_path {at}; uwsgi_temp_path {at}; scgi_temp_path {at};
    server {{
        listen unix:{at}/socket ssl;
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_certificate {certificate};
        ssl_certificate_key "engine:pkcs11:{uri}";
        return 200 hello;
    }}
}}
"""


class Programs(ModuleCase):
    def setUp(self) -> None:
        super().setUp()
        self.variables["PKCS11_MODULE_PATH"] = str(MODULE)

    def program(self, *command) -> str:
        return run(*command, **self.variables)

    def certify(self, algorithm: str):
        """Makes a key, and a certificate that OpenSSL signs with this key. Returns the key's URI and the certificate's file."""
        self.create(algorithm, algorithm)
        uri, file = f"pkcs11:token={self.keyring};object={algorithm};type=private", self.directory / f"{algorithm}.pem"
        self.program("openssl", "req", "-x509", "-subj", "/CN=www", "-engine", "pkcs11", "-keyform", "engine", "-key", uri, "-out", file)
        return uri, file

    def test_pkcs11_tool(self):
        # With an RSA key that signs, the tool asks for a signature with SHA-1. test_pkcs11_tokens.py has that case.
        for algorithm in ["rsa-oaep-2048", "ecdsa-p256", "ed25519", "aes-256-gcm"]:
            self.create(algorithm, algorithm)
        said = self.program("pkcs11-tool", "--module", MODULE, "--login", "--pin", "any", "--test")
        self.assertTrue(said.endswith("No errors\n"), said)
        self.assertEqual(len(self.records("AsymmetricDecrypt")), 2)

    def test_openssl(self):
        for algorithm in ["rsa-2048", "ecdsa-p256", "ecdsa-p384"]:
            _, file = self.certify(algorithm)
            run("openssl", "verify", "-check_ss_sig", "-CAfile", file, file)
            public = run("openssl", "x509", "-in", file, "-noout", "-pubkey")
            self.assertEqual(public, conclave("key", "public", f"{self.keyring}/{algorithm}"))

    def test_ssh_keygen(self):
        for algorithm in ["rsa-2048", "ecdsa-p256"]:
            self.create(algorithm, algorithm)
        run("ssh-keygen", "-t", "ed25519", "-N", "", "-f", user := self.directory / "user")
        keys = self.program("ssh-keygen", "-D", MODULE).splitlines()
        self.assertEqual([it.split()[0] for it in keys], ["ecdsa-sha2-nistp256", "ssh-rsa"])
        for key in keys:
            (authority := self.directory / "authority.pub").write_text(key)
            self.program("ssh-keygen", "-s", authority, "-D", MODULE, "-I", "me", f"{user}.pub")
            # ssh-keygen verifies a certificate when it reads it.
            self.assertIn(run("ssh-keygen", "-lf", authority).split()[1], run("ssh-keygen", "-Lf", f"{user}-cert.pub"))

    @needs_download
    def test_java(self):
        (settings := self.directory / "settings").write_text(f"name = Conclave\nlibrary = {MODULE}\n")
        store = ["-keystore", "NONE", "-storetype", "PKCS11", "-addprovider", "SunPKCS11", "-providerarg", settings, "-storepass", "any"]
        for algorithm in ["rsa-2048", "ecdsa-p256"]:
            (_, file), jar = self.certify(algorithm), self.directory / f"{algorithm}.jar"
            run("openssl", "x509", "-in", file, "-outform", "der", "-out", der := self.directory / "der")
            self.program("pkcs11-tool", "--module", MODULE, "--type", "cert", "--write-object", der)
            run("jar", "cf", jar, "-C", self.directory, "settings")
            self.program("jarsigner", *store, jar, algorithm)
            self.assertIn("jar verified", run("jarsigner", "-verify", jar))

    @needs_download
    def test_nginx_with_rsa(self):
        self.serve("rsa-2048")

    @needs_download
    def test_nginx_with_ecdsa(self):
        self.serve("ecdsa-p256")

    def serve(self, algorithm: str) -> None:
        (_, certificate), at, name = self.certify(algorithm), self.directory, f"{self.keyring}/{algorithm}"
        listed = self.program("pkcs11-tool", "--module", MODULE, "--list-objects", "--type", "privkey")
        id = re.sub("(..)", r"%\1", re.search(r"ID: +(\w+)", listed)[1])
        uri = f"pkcs11:token={self.keyring};id={id};type=private"
        variables, user = "".join(f"env {it};" for it in self.variables), "user root;" if os.getuid() == 0 else ""
        (at / "conf").write_text(NGINX.format(at=at, user=user, variables=variables, certificate=certificate, uri=uri))
        # nginx inherits a socket that already listens, so the test need not wait for it.
        listener = self.enterContext(socket.create_server(str(at / "socket"), family=socket.AF_UNIX))
        inherited = {"NGINX": f"{listener.fileno()};"}
        nginx = subprocess.Popen(["/usr/sbin/nginx", "-e", at / "log", "-c", at / "conf"], env=self.variables | inherited, pass_fds=[listener.fileno()])
        self.addCleanup(nginx.wait)
        self.addCleanup(nginx.terminate)

        def get(version=ssl.TLSVersion.TLSv1_3) -> None:
            context = ssl.create_default_context(cafile=certificate)
            context.maximum_version = version
            with context.wrap_socket(socket.socket(socket.AF_UNIX), server_hostname="www") as connection:
                connection.settimeout(PATIENCE_S)
                connection.connect(str(at / "socket"))
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                self.assertTrue(connection.makefile("rb").read().endswith(b"hello"))

        get()
        get(ssl.TLSVersion.TLSv1_2)
        conclave("key", "rotate", name)
        nginx.send_signal(SIGHUP)
        get()
        conclave("key", "disable", name)
        self.assertRaises(ssl.SSLError, get)
        conclave("key", "enable", name)
        get()
