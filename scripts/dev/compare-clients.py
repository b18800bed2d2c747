#!/usr/bin/env python3
"""Checks that a connection string means the same to our driver as to the database's own client.

    scripts/dev/compare-clients.py PROGRAM [postgres|redis|etcd|mysql|mongodb ...]

It starts each server on the loopback interface, and gives both clients the same strings and environment. They
must reach the same database as the same user, both with TLS or both without. Our driver may refuse a string
only if the case says so, and must refuse every string that the store's client refuses.

It needs openssl, the stores (`splitbrain install NAME`), and PyMongo for MongoDB. Exits with 1 on a difference.
"""

import contextlib
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path

PASSWORD = "correct-horse"
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"


@dataclass
class Case:
    """One input. {port} and {dir} stand for the server's port and directory."""

    url: str
    env: dict = field(default_factory=dict)
    # The arguments for a client that takes no URL, or takes some settings only as flags.
    arguments: str | None = None
    # A text in our error, if we deliberately refuse what the client accepts.
    refusal: str | None = None


def run(command, env=None, **options):
    options = {"capture_output": True, "text": True, "timeout": 120, "input": "", **options}
    return subprocess.run(command if isinstance(command, list) else shlex.split(command), env=env, **options)


def make_certificates(directory):
    """Creates ca.crt, other.crt, and a certificate for localhost in each of four styles."""
    def openssl(arguments):
        run(f"openssl {arguments}", cwd=directory, check=True)

    for name in ("ca", "other"):
        openssl(f"req -x509 {NEW_KEY} -keyout {name}.key -out {name}.crt -subj /CN={name}")
    openssl(f"req -x509 {NEW_KEY} -keyout self-signed.key -out self-signed.crt -subj /CN=localhost")

    # OpenSSL before 3.2 writes version 1 if there are no extensions.
    for name, extensions in {"v3": "subjectAltName=DNS:localhost", "no-san": "basicConstraints=CA:FALSE", "v1": ""}.items():
        (directory / "extensions").write_text(extensions)
        openssl(f"req -new {NEW_KEY} -keyout {name}.key -out request -subj /CN=localhost")
        signing = f"x509 -req -in request -CA ca.crt -CAkey ca.key -set_serial 1 -out {name}.crt"
        openssl(signing + (" -extfile extensions" if extensions else ""))


def free_port():
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


class Store:
    """A server in a temporary directory, and the comparison of its two clients."""

    driver = None

    def __init__(self, program, directory):
        self.name = type(self).__name__.lower()
        self.dir, self.port = directory, free_port()
        self.connected = self.accepted = self.differences = 0

        # Use the search paths that a run would get, and none of the caller's settings.
        shown = run([program, "cluster", "show", self.name], check=True).stdout
        paths = dict(re.findall(r"^env: (PATH|LD_LIBRARY_PATH)=(.*)$", shown, re.M))
        self.env = {"PATH": os.environ["PATH"], **paths, "HOME": str(directory / "home")}
        self.env["PATH"] += ":/usr/sbin:" + ":".join(map(str, Path("/usr/lib/postgresql").glob("*/bin")))

        name = f"splitbrain-{self.driver or self.name}"
        roots = (os.environ.get("XDG_DATA_HOME", Path.home() / ".local/share"), "/usr/local/share")
        drivers = [path for root in roots for path in Path(root).glob(f"splitbrain/drivers/*/{name}")]
        drivers += Path(program).parent.glob(name)
        if not drivers:
            sys.exit(f"{name} is not installed; run `splitbrain install --driver-only {self.name}`")
        self.driver = max(drivers, key=lambda path: path.stat().st_mtime)

    @contextlib.contextmanager
    def serving(self, command, is_ready, **options):
        with open(self.dir / "log", "w") as log:
            server = subprocess.Popen(shlex.split(command), env=self.env, cwd=self.dir, stdout=log, stderr=log, **options)
        try:
            deadline = time.monotonic() + 120
            while run(is_ready, self.env).returncode != 0:
                if server.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"{self.name} did not start:\n" + (self.dir / "log").read_text())
                time.sleep(0.1)
            yield
        finally:
            server.terminate()
            server.wait()

    def ask_driver(self, url, env):
        request = {"id": 1, "node": "1", "url": url, "timeout_ms": 30_000, "identify": {}}
        command = [self.driver, "--name", "splitbrain_test"]
        with subprocess.Popen(command, env=env, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as driver:
            print(json.dumps(request), file=driver.stdin, flush=True)
            return json.loads(driver.stdout.readline())

    def compare(self, cases):
        def expand(text):
            encoded = str(self.dir).replace("/", "%2F")
            return text.format(port=self.port, dir=self.dir, encoded_dir=encoded, password=PASSWORD)

        for case in cases:
            url = expand(case.url)
            env = {**self.env, **{name: expand(value) for name, value in case.env.items()}}
            theirs = self.ask_client(url, case.arguments and expand(case.arguments), env)
            response = self.ask_driver(url, env)
            ours = (response["database"], response["user"], response["encrypted"]) if response.get("ok") else None

            is_refused_on_purpose = case.refusal is not None and case.refusal in response.get("failed", "")
            self.accepted += theirs is not None
            self.connected += theirs is not None and ours == theirs
            if ours != theirs and not is_refused_on_purpose:
                self.differences += 1
                print(f"{self.name}: {case}\n  its client: {theirs or 'refused'}\n  our driver: {response}")


class Postgres(Store):
    URL = "postgres://app:{password}@localhost:{port}/postgres"
    OPTIONS = """
        sslmode=disable sslmode=allow sslmode=verify-full sslmode=bogus ssl=true
        target_session_attrs=read-write target_session_attrs=primary target_session_attrs=standby
        target_session_attrs=prefer-standby gssencmode=disable channel_binding=require connect_timeout=5
        application_name=x options=-c%20search_path%3Dpublic options=-c%20role%3Dother
        keepalives=1&keepalives_idle=30&keepalives_count=3 client_encoding=utf8 sslsni=1 sslsni=0
        ssl_min_protocol_version=TLSv1.2 ssl_max_protocol_version=TLSv1.2 fallback_application_name=x
        tcp_user_timeout=1000 dbname=staging pgbouncer=true schema=public sslmode=disable&channel_binding=require
    """

    def cases_for_any_certificate(self, ca):
        by_address = self.URL.replace("localhost", "127.0.0.1")
        yield Case(self.URL)
        yield Case(self.URL + "?sslmode=require")
        yield Case(self.URL + "?sslmode=require&ssl_max_protocol_version=TLSv1.2")
        for mode in ("prefer", "require", "verify-ca", "verify-full"):
            yield Case(f"{self.URL}?sslmode={mode}&sslrootcert={{dir}}/{ca}.crt")
            # With `prefer`, psql goes on without TLS.
            yield Case(f"{self.URL}?sslmode={mode}&sslrootcert={{dir}}/other.crt", refusal="no trusted CA")
            yield Case(f"{by_address}?sslmode={mode}&sslrootcert={{dir}}/{ca}.crt")

    def other_cases(self):
        yield from (Case(f"{self.URL}?{option}") for option in self.OPTIONS.split())
        yield from map(Case, [
            "postgres://app:{password}@localhost:1,localhost:{port}/postgres",
            "postgres://app:{password}@/postgres?host={dir}&port={port}",
            "postgres://app:{password}@{encoded_dir}:{port}/postgres",
            "postgres:///postgres?host=localhost&port={port}&user=app&password={password}",
            "postgres://app:correct%2Dhorse@localhost:{port}/postgres",
            "postgres://app:wrong@localhost:{port}/postgres",
            "postgres://app@localhost:{port}/postgres",
            "postgres://app:{password}@localhost:{port}",
            "host=localhost port={port} user=app password={password} dbname='staging'",
            "host=nowhere.invalid hostaddr=127.0.0.1 port={port} user=app password={password}",
            "postgresql+psycopg2://app:{password}@localhost:{port}/postgres",
        ])

        everything = {"PGHOST": "localhost", "PGPORT": "{port}", "PGUSER": "app", "PGPASSWORD": PASSWORD}
        yield Case("postgres://app:{password}@localhost/postgres", {"PGPORT": "{port}"})
        yield Case("postgres:///postgres", everything)
        yield Case("postgres://app:{password}@localhost:{port}", {"PGDATABASE": "staging"})
        yield Case("postgres://app@localhost:{port}/postgres", {"PGPASSFILE": "{dir}/pgpass"})
        for name, value in {"PGDATABASE": "staging", "PGSSLMODE": "disable", "PGOPTIONS": "-c role=other"}.items():
            yield Case(self.URL, {name: value})
        yield Case(self.URL, {"PGSERVICE": "s", "PGSERVICEFILE": "{dir}/services"}, refusal="PGSERVICE")

    def ask_client(self, url, _, env):
        query = "SELECT current_database(), current_user, ssl FROM pg_stat_get_activity(pg_backend_pid())"
        result = run(["psql", "-XAtw", url, "-c", query], env)
        if result.returncode == 0:
            database, user, tls = result.stdout.strip().split("|")
            return database, user, tls == "t"

    def test(self):
        (self.dir / "password").write_text(PASSWORD)
        (self.dir / "services").write_text("[s]\nsslmode=disable\n")
        (self.dir / "pgpass").write_text(f"localhost:*:*:other:wrong\nlocalhost:{self.port}:*:app:{PASSWORD}\n")
        (self.dir / "pgpass").chmod(0o600)

        # PostgreSQL refuses to run as root.
        owner = {"user": 65534, "group": 65534} if os.getuid() == 0 else {}
        if owner:
            run(f"chown -R 65534 {self.dir}", check=True)
        run("initdb -N -D data -U app -A scram-sha-256 --pwfile password", self.env, cwd=self.dir, check=True, **owner)

        for style in ("v3", "v1", "no-san", "self-signed"):
            tls = f"-c ssl=on -c ssl_cert_file={self.dir}/{style}.crt -c ssl_key_file={self.dir}/{style}.key"
            server = f"postgres -D data -F -h 127.0.0.1 -p {self.port} -k {self.dir} {tls}"
            with self.serving(server, f"pg_isready -h {self.dir} -p {self.port}", **owner):
                self.compare(self.cases_for_any_certificate(style if style == "self-signed" else "ca"))
                if style == "v3":
                    setup = "-c 'CREATE DATABASE app' -c 'CREATE DATABASE staging' -c 'CREATE ROLE other SUPERUSER'"
                    run(f"psql -X {self.URL.format(port=self.port, password=PASSWORD)} {setup}", self.env, check=True)
                    self.compare(self.other_cases())


class Redis(Store):
    def ask_client(self, url, arguments, env):
        url = url.partition("?")[0] if arguments else url
        result = run(["redis-cli", "-e", "--no-auth-warning", "-u", url, *shlex.split(arguments or ""), "client", "info"], env)
        fields = dict(re.findall(r"(\w+)=(\S*)", result.stdout))
        if "user" in fields:
            return fields["db"], fields["user"], url.startswith("rediss")

    def test(self):
        tls_port = free_port()
        tls = f"--tls-port {tls_port} --tls-cert-file v3.crt --tls-key-file v3.key --tls-ca-cert-file ca.crt"
        server = f"redis-server --bind 127.0.0.1 --port {self.port} {tls} --requirepass {PASSWORD} --user app on >other ~* +@all"
        secure = f"rediss://default:{{password}}@localhost:{tls_port}"
        identity = "cert={dir}/v3.crt&key={dir}/v3.key"
        flags = "--cert {dir}/v3.crt --key {dir}/v3.key"

        with self.serving(server, f"redis-cli -p {self.port} ping"):
            self.compare([
                Case("redis://{password}@localhost:{port}"),
                Case("redis://default:correct%2Dhorse@localhost:{port}/3"),
                Case("redis://app:other@localhost:{port}/1"),
                Case("redis://app:wrong@localhost:{port}"),
                Case("redis://localhost:{port}"),
                Case("redis://localhost:{port}/2", {"REDISCLI_AUTH": PASSWORD}),
                Case("redis://app@localhost:{port}", {"REDISCLI_AUTH": "other"}),
                Case("redis://app:other@localhost:{port}", {"REDISCLI_AUTH": PASSWORD}),
                Case("redis://{password}@localhost:{port}/0?ssl=true", refusal="rediss://"),
                Case(secure),
                Case(secure + "?cacert={dir}/ca.crt", arguments="--cacert {dir}/ca.crt"),
                Case(f"{secure}?cacert={{dir}}/ca.crt&{identity}", arguments=f"--cacert {{dir}}/ca.crt {flags}"),
                Case(f"{secure}?cacert={{dir}}/other.crt&{identity}", arguments=f"--cacert {{dir}}/other.crt {flags}"),
            ])


class Etcd(Store):
    def ask_client(self, url, _, env):
        result = run(["etcdctl", "--command-timeout=2s", "--endpoints", url, "get", "key", "-w", "json"], env)
        if result.returncode == 0:
            # etcd cannot report the user, but it lets nobody else read.
            return f"{json.loads(result.stdout)['header']['cluster_id']:x}", "root", True

    def test(self):
        url, peer = f"https://localhost:{self.port}", f"http://127.0.0.1:{free_port()}"
        server = f"""etcd --data-dir data --cert-file v3.crt --key-file v3.key --initial-cluster default={peer}
            --listen-client-urls https://127.0.0.1:{self.port} --advertise-client-urls {url}
            --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"""
        etcdctl = f"etcdctl --cacert {self.dir}/ca.crt --endpoints {url}"
        trust = {"ETCDCTL_CACERT": "{dir}/ca.crt"}
        login = {"ETCDCTL_USER": "root:{password}"}

        with self.serving(server, f"{etcdctl} get key"):
            for command in (f"user add root:{PASSWORD}", "role add root", "user grant-role root root", "auth enable"):
                run(f"{etcdctl} {command}", self.env, check=True)
            self.compare([
                Case(url, {**trust, **login}),
                Case(url, {**trust, "ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": PASSWORD}),
                Case(url, {**trust, "ETCDCTL_USER": "root:wrong"}),
                Case(url, trust),
                Case(url, {**login, "ETCDCTL_CACERT": "{dir}/other.crt"}),
                Case("localhost:{port}", {**trust, **login}),
                Case(f"{url},{url}", {**trust, **login}, refusal="its own --url"),
                Case(url, {**login, "ETCDCTL_INSECURE_SKIP_TLS_VERIFY": "true"}, refusal="SKIP_TLS_VERIFY"),
            ])


class Mysql(Store):
    driver = "mariadb"

    def ask_client(self, _, arguments, env):
        query = "SELECT DATABASE(), CURRENT_USER(); SHOW SESSION STATUS LIKE 'Ssl_cipher'"
        result = run(["mysql", "--no-defaults", "-NB", "-u", "app", *shlex.split(arguments), "shop", "-e", query], env)
        if result.returncode == 0:
            database, user, _, *cipher = result.stdout.split()
            return database, user, bool(cipher)

    def cases(self):
        url, flags = "mysql://app:{password}@localhost:{port}/shop", "--protocol=TCP -P {port} -p{password}"
        yield Case(url, arguments=flags)
        yield Case("mysql://app@127.0.0.1/shop", {"MYSQL_TCP_PORT": "{port}", "MYSQL_PWD": PASSWORD}, "-h 127.0.0.1")
        yield Case("mysql://app:{password}@localhost/shop", {"MYSQL_UNIX_PORT": "{dir}/socket"}, "-p{password}")
        for mode in ("DISABLED", "PREFERRED", "REQUIRED"):
            yield Case(f"{url}?ssl-mode={mode}", arguments=f"{flags} --ssl-mode={mode}")
        for ca in ("{dir}/ca.crt", "{dir}/other.crt"):
            yield Case(f"{url}?ssl-ca={ca}", arguments=f"{flags} --ssl-ca={ca}")
            for mode in ("VERIFY_CA", "VERIFY_IDENTITY"):
                yield Case(f"{url}?ssl-mode={mode}&ssl-ca={ca}", arguments=f"{flags} --ssl-mode={mode} --ssl-ca={ca}")

    def test(self):
        user = "--user=root" if os.getuid() == 0 else ""
        mysqld = f"mysqld --no-defaults {user} --datadir={self.dir}/data --innodb-redo-log-capacity=32M"
        run(f"{mysqld} --initialize-insecure", self.env, check=True)
        server = f"""{mysqld} --mysqlx=OFF --bind-address=127.0.0.1 --port={self.port} --socket={self.dir}/socket
            --ssl-cert={self.dir}/v3.crt --ssl-key={self.dir}/v3.key"""
        as_root = f"mysql --no-defaults -S {self.dir}/socket -u root -e"

        with self.serving(server, f"{as_root} 'SELECT 1'"):
            setup = f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON shop.* TO app"
            run(f'{as_root} "{setup}"', self.env, check=True)
            self.compare(self.cases())


class Mongodb(Store):
    URL = "mongodb://app:{password}@localhost:{port}/shop"
    OPTIONS = """
        tls=false tls=true ssl=true&tlsCAFile={dir}/ca.crt tls=true&tlsCAFile={dir}/ca.crt
        tls=true&tlsCAFile={dir}/other.crt tls=true&tlsAllowInvalidCertificates=true tls=true&tlsInsecure=true
        tls=true&ssl=false authSource=admin authMechanism=SCRAM-SHA-1 authMechanism=SCRAM-SHA-256
        directConnection=true replicaSet=other appName=x&w=majority&retryWrites=true connectTimeoutMS=5000
    """

    def ask_client(self, url, *_):
        """PyMongo is MongoDB's own implementation of the connection string specification."""
        import pymongo

        try:
            with pymongo.MongoClient(url, serverSelectionTimeoutMS=1500) as client:
                [login] = client.admin.command("connectionStatus")["authInfo"]["authenticatedUsers"]
                is_encrypted = client.options.pool_options._ssl_context is not None
                return client.get_default_database("test").name, login["user"], is_encrypted
        except (pymongo.errors.PyMongoError, ValueError):
            return None

    def cases(self):
        yield Case(self.URL)
        yield from (Case(f"{self.URL}?{option}") for option in self.OPTIONS.split())
        yield Case(f"{self.URL}?tls=maybe", refusal="must be a boolean")
        yield Case("mongodb://app:{password}@localhost:{port}", refusal="names no database")
        yield from map(Case, [
            "mongodb://app:correct%2Dhorse@localhost:{port}/shop",
            "mongodb://app:wrong@localhost:{port}/shop",
            "mongodb://app:{password}@localhost:{port}/staging",
            "mongodb://app:{password}@localhost:{port}/staging?authSource=shop",
            "mongodb://app:{password}@localhost:1,localhost:{port}/shop",
            "mongodb://app:{password}@127.0.0.1:{port}/shop?tls=true&tlsCAFile={dir}/ca.crt",
        ])

    def test(self):
        (self.dir / "data").mkdir()
        (self.dir / "server.pem").write_text((self.dir / "v3.crt").read_text() + (self.dir / "v3.key").read_text())
        server = f"""mongod --dbpath data --bind_ip 127.0.0.1 --port {self.port} --nounixsocket --auth
            --tlsMode allowTLS --tlsCertificateKeyFile server.pem --tlsCAFile ca.crt
            --tlsAllowConnectionsWithoutCertificates"""
        ping = f"{sys.executable} -c 'import socket; socket.create_connection((\"127.0.0.1\", {self.port}))'"

        with self.serving(server, ping):
            import pymongo

            address = f"127.0.0.1:{self.port}"
            pymongo.MongoClient(address).admin.command("createUser", "root", pwd="root", roles=["root"])
            as_root = pymongo.MongoClient(address, username="root", password="root")
            roles = ["readWrite", {"role": "readWrite", "db": "staging"}]
            as_root.shop.command("createUser", "app", pwd=PASSWORD, roles=roles)
            self.compare(self.cases())


def main(program, *names):
    stores = {store.__name__.lower(): store for store in Store.__subclasses__()}
    differences = 0
    for name in names or stores:
        with tempfile.TemporaryDirectory() as directory:
            make_certificates(Path(directory))
            store = stores[name](program, Path(directory))
            store.test()

        print(f"{name}: we connect with {store.connected} of the {store.accepted} inputs that its client accepts")
        differences += store.differences + (store.connected == 0)
    return differences > 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
