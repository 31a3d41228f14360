"""The README's cluster lives through two years. Its people type the manual at terminals, while a program calls all the time."""

import re
import shutil
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from harness import clock, listens, split, until
from world import DAY_S, METRICS_ABOVE_API, PASSPHRASE, Case, Node

MANUAL = Path(__file__).parents[3] / "docs/operate"
ANSWERS = {r"\[y/N\]\s*$": "y", r"(?i)(passphrase[^\n]*|once more):\s*$": PASSPHRASE}


def guide(page, heading):
    """Who types what, in the first block of code below the heading."""
    below = (MANUAL / page).read_text().split(f"## {heading}\n")[1]
    return re.findall(r"(\w+)\$ +(.*)", re.search(r"(?m)(^    .*\n)+", below)[0])


class Terminal:
    """A command at a terminal, whose person answers y."""

    def __init__(self, pool, who, line):
        self.screen, self.name = "", f"{who.name}$ {line}"
        self.result = pool.submit(who.talks, line, self.answer)

    def answer(self, more):
        self.screen += more
        return next((it for question, it in ANSWERS.items() if more.strip() and re.search(question, self.screen)), None)

    def waits_or_ends(self):
        until(lambda: self.result.done() or re.search("waiting for (?!the holder)", self.screen), lambda: self.screen)
        if self.result.done():
            self.ends()

    def ends(self):
        assert self.result.result() == 0, f"{self.name}\n{self.screen}"


class Life:
    def __init__(self, world):
        self.world, self.ops, self.jobs, self.days = world, world.ops, {}, 0
        self.offset = world.folder / "offset"
        self.offset.write_text("+0")
        self.clock = clock(1) | {"FAKETIME_TIMESTAMP_FILE": str(self.offset), "FAKETIME_CACHE_DURATION": "1"}
        del self.clock["FAKETIME"]
        world.custodians.append(world.person("carol"))
        self.people = {it.name: it for it in (world.ops, *world.custodians, world.person("dave"), world.person("app"))}
        for it in self.people.values():
            it.variables |= self.clock
        world.plan(f"--hsm softhsm --doors vault,aws,kmip --backup-to {world.folder}/backups")
        for node in world.nodes:
            self.enrol(node)
        world.ops(f"enrol {world.invitation('ops')}")
        world.hold_ceremony()
        self.app = self.people["app"]
        asking = world.ask(self.app, world.invite("app"))
        world.ops("authority admit")
        asking.ends()
        for line in "access add 'allow app user on demo'", "key create demo/signing --algorithm ed25519":
            world.ops(line)
        self.ciphertext = self.app.data("conclave encrypt demo/first", b"hello")
        self.data_key = self.app("datakey generate demo/first --register --plaintext-out data.key")["data_key_id"]
        self.signature = self.app.data("conclave sign demo/signing", b"hello").decode().split()[-1]

    def enrol(self, node):
        """What `conclaved-setup enrol` and the package's services do."""
        node.variables |= self.clock
        node.make_token("conclave")
        line, job = node.enrolment(self.planner().home / f"invitations/{node.name}.invitation"), self.world.person("job")
        node.run(line)
        node.start()
        job.variables |= self.clock
        place, options, invitation = (node.run(f"{line} --print backup-{it}") for it in ("place", "options", "invitation"))
        (job.home / "invitation").write_text(invitation)
        # Before the ceremony the job would fail, and systemd would start it again.
        ready = "until conclave audit root; do sleep 1; done"
        backups = f"exec conclave cluster backup --to {place} --every 1h {options}"
        self.jobs[node.name] = job.spawn(f"sh -ec 'conclave enrol invitation; {ready}; {backups}'")

    def planner(self):
        return self.people["alice"] if self.people["alice"].authority.exists() else self.ops

    def type(self, lines):
        """Each line begins when the one above waits for somebody. Returns what each person saw."""
        terminals = []
        with ThreadPoolExecutor(len(lines)) as pool:
            try:
                for name, written in lines:
                    line = re.sub(r"kms\d\.example\.net", lambda it: self.node(it[0][:4]).place, written)
                    if line.startswith("sudo conclaved-setup enrol"):
                        self.enrol(self.node(name))
                        continue
                    if name == "each":
                        until(lambda: "must run" in terminals[0][1].screen)
                        for it in set(re.findall(r"(\w+)(?: \(custodian\))? must run `conclave renew`", terminals[0][1].screen)) - {
                            "backup"
                        }:
                            self.people[it].run(line)
                        continue
                    if file := re.search(r"\w+\.invitation", line):
                        shutil.copy(until(lambda: next(self.planner().home.glob(f"invitations/{file[0]}"), None)), self.people[name].home)
                    # A person's second command waits for their first, and the last word of the first person for all.
                    for other, it in terminals:
                        if name in (other, lines[0][0]):
                            it.ends()
                    terminals.append((name, Terminal(pool, self.people[name], line)))
                    terminals[-1][1].waits_or_ends()
                for _, it in terminals:
                    it.ends()
            except BaseException:
                print("\n".join(f"{it.name}\n{it.screen}" for _, it in terminals))
                self.world.stack.close()
                raise
        return {name: it.screen for name, it in reversed(terminals)}

    def node(self, name):
        return next(it for it in self.world.nodes if it.name == name)

    def old_data_works(self):
        assert self.app.data("conclave decrypt", self.ciphertext) == b"hello"
        assert self.app.data(f"conclave datakey decrypt {self.data_key}") == (self.app.home / "data.key").read_bytes()
        self.app.data(f"conclave verify demo/signing --signature {self.signature}", b"hello")

    @contextmanager
    def calls(self, is_right=True):
        """No call may fail meanwhile. The program has a copy of its profile's settings, and so renews nothing by itself."""
        is_over = threading.Event()

        def call():
            while not is_over.wait(0.3):
                assert self.app.data(f"conclave decrypt --endpoint {self.world.nodes[0].api}", self.ciphertext) == b"hello"

        with ThreadPoolExecutor(1) as pool:
            calling = pool.submit(call)
            try:
                yield
            finally:
                is_over.set()
            calling.result()
        self.old_data_works()
        if is_right:
            self.ops.all_gets_right()

    def pass_days(self, days):
        self.days += days
        (self.world.folder / "later").write_text(f"+{self.days * DAY_S}")
        (self.world.folder / "later").replace(self.offset)
        for node in self.world.nodes:
            until(lambda node=node: self.metric(node, 'certificate_left_seconds.*kind="authority"') < (3_660 - self.days) * DAY_S)

    def metric(self, node, name):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://{node.host}:{split(node.api)[1] + METRICS_ABOVE_API}/metrics"
        ) as answer:
            return float(re.search(f"conclave_{name}.* (.*)", answer.read().decode())[1])


class DayTwo(Case):
    def scene(self, life, page, heading, commands_max):
        lines, start = guide(page, heading), time.monotonic()
        self.assertLessEqual(len(lines), commands_max)
        with life.calls():
            screens = life.type(lines)
        print(f"{heading}: {len(lines)} commands, {time.monotonic() - start:.0f} s")
        return screens

    def files(self, who):
        return sorted(it.name for it in who.profile.iterdir() if it.name.startswith(("share", "identity")))

    def test_two_years_of_the_manual(self):
        life = Life(world := self.world())
        ops, alice, bob, carol, dave, app = life.people.values()

        def custody():
            return ops("custody status")["nodes"][0]

        until(lambda: [*world.folder.glob("backups/*.backup")], "the first backup")
        first = custody()
        self.scene(life, "rekey.md", "A new root key", 5)
        self.assertEqual(custody()["generation"], first["generation"] + 1)

        world.nodes[1].kill()
        life.jobs["kms2"].kill()
        shutil.rmtree(world.nodes[1].home)
        world.nodes[1] = new = Node(world, "kms4")
        screens = self.scene(life, "members.md", "Replace a node", 5)
        self.assertIn(new.fingerprint, screens["bob"])
        self.assertTrue(new.shown(f"{new.host}:7301") and listens(f"{new.host}:5696"), "it has the doors of the others")
        planned = new.config.read_text()
        new.config.write_text(planned.replace('"aws"', '"jwks"'))
        ops("cluster reload")
        ops.status_says("kms4: it does not serve aws")
        new.config.write_text(planned)
        ops("cluster reload")
        ops.all_gets_right()
        app("status")
        self.assertIn(new.api, "".join(it.read_text() for it in app.profile.glob("*.toml")))

        shutil.move(ops.home / ".config", world.folder / "stolen")
        self.scene(life, "lost-authority.md", "Without a copy", 8)
        thief = world.person("thief")
        shutil.move(world.folder / "stolen", thief.home / ".config")
        for line in "key list", "authority renew":
            thief.refused(f"conclave {line}")
        shutil.move(alice.authority, ops.authority)

        screens = self.scene(life, "rekey.md", "Replace a custodian", 7)
        self.assertEqual([it["name"] for it in custody()["custodians"]], ["alice", "bob", "dave"])
        self.assertEqual([self.files(it) for it in (alice, bob, dave, carol)], [["identity.txt", "share.age"]] * 3 + [[]])
        carol.refused("conclave status")
        new.restart()
        with life.calls():
            life.type([("dave", "conclave custody attend"), ("bob", "conclave custody attend")])

        life.pass_days(705)
        ops.status_says(r"the certificates of .*alice .*app .*at their end")
        self.assertLess(life.metric(new, 'principal_certificate_left_seconds.*principal="app"'), 30 * DAY_S)
        self.assertIn(b"your certificate ends", app.attempt("conclave encrypt demo/first", b"x").stderr)
        ops.refused("conclave status --check")
        (line,) = set(re.findall(r"at their end: run `(.*?)`", ops.status()))
        with life.calls(is_right=False):
            life.type([("ops", line)])
            ops.status_says(r"app .*they are renewed, so have each owner run `conclave renew`")
            for who in app, bob:
                who("renew")
            for days in 10, 10, 10:
                life.pass_days(days)
        # These two have slept through the end of their certificates.
        ops.status_says(r"the certificates of alice \S+ dave \S+ are at their end: they are renewed")
        new.restart()
        life.type([("alice", "conclave custody attend"), ("dave", "conclave custody attend")])
        life.old_data_works()
        until(lambda: "at their end" not in ops.status(), ops.status)

    def test_a_copy_of_the_first_day_lists_renews_and_revokes_all(self):
        world = self.world(1).plan()
        ops, copy = world.ops, shutil.copytree(world.ops.authority, world.folder / "copy")
        world.start().hold_ceremony()
        (laptop, app), node = world.enrolled("laptop", "app"), world.nodes[0]
        gone = world.issued("gone")
        ops("authority revoke gone")
        shutil.rmtree(ops.authority)
        shutil.move(copy, ops.authority)
        listed = {it["name"] for it in ops("authority list")["certificates"]}
        self.assertLessEqual({"kms1", "ops", "alice", "bob", "laptop", "app"}, listed)
        ops("authority revoke laptop")
        laptop.refused("conclave access whoami")
        self.assertEqual({it["name"] for it in ops("authority renew --all")["renewed"]}, {"kms1", "ops", "alice", "bob", "app"})
        self.assertTrue(app("renew")["renewed"])
        self.assertTrue(gone.is_locked_out(node))

    def test_one_custodian_installs_no_authority_and_a_recovery_can_be_repeated(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, alice, bob, trusted = world.ops, world.alice, world.bob, world.nodes[0].tls / "ca.pem"
        (app,), before = world.enrolled("app"), trusted.read_text()
        shutil.rmtree(ops.authority)
        self.assertIn("PERMISSION_DENIED", app.refused("conclave authority recover --yes --output json"))
        first = ops.spawn("conclave authority recover --yes").says("waiting for")
        fingerprint = re.search(r"new authority is (\S+):", first.said)[1]
        self.assertIn("you have not approved", alice.refused("conclave custody attend --yes"))
        alice.spawn(f"conclave custody attend --approve {fingerprint}").says("waiting for").kill()
        first.kill()
        self.assertEqual(trusted.read_text(), before)
        second = ops.spawn("conclave authority recover --yes --lost appp").says("So far: alice")
        bob(f"custody attend --approve {fingerprint}")
        self.assertIn("no certificate of appp", second.ends(well=False))
        second = ops.spawn("conclave authority recover --yes").says("app must")
        self.assertIn("finish `conclave authority recover`", ops.status())
        for option in "", "--trust-authority 0000-0000":
            self.assertIn("--trust-authority FINGERPRINT", app.refused(f"conclave renew {option}"))
        for who in ops, alice, bob, app:
            who(f"renew --trust-authority {fingerprint}")
        second.ends()
        self.assertIn("only brings the nodes up to date", ops.spawn("conclave authority recover --yes").ends())
        self.assertNotIn(before, trusted.read_text())
        for who in ops, alice, app:
            who("access whoami")

    def test_an_authority_is_recovered_although_a_node_has_burnt_and_nobody_is_locked_out(self):
        world = self.world().plan().start().hold_ceremony()
        ops, (app,), line = world.ops, world.enrolled("app"), "conclave authority recover --yes --without kms2"
        shutil.rmtree(ops.authority)
        self.assertIn("kms2 answers", ops.refused(line))
        world.nodes[1].kill()
        recovery = ops.spawn(line).says("waiting for")
        fingerprint = re.search(r"new authority is (\S+):", recovery.said)[1]
        for it in [who.spawn(f"conclave custody attend --approve {fingerprint}") for who in world.custodians]:
            it.ends()
        recovery.says("app must")
        for who in app, *world.custodians:
            who("renew")
        self.assertNotIn("locked out", recovery.ends())
        for who in ops, app, *world.custodians:
            who("access whoami")

    def test_attend_records_no_share_as_destroyed_that_is_still_in_the_profile(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, alice = world.ops, world.alice
        old, copy = ops("custody status")["nodes"][0]["set_id"], shutil.copytree(alice.profile, alice.home / "copy")
        ops.spawn("conclave custody rotate-root --wait").says("waiting for").kill()
        files = f"--share {copy}/share.age --identity {copy}/identity.txt"
        alice.spawn(f"conclave custody attend {files}").says("waiting for").kill()
        fingerprint = re.search(r"the rekey with the fingerprint (\S+)", world.bob.refused("conclave custody attend"))[1]
        attend = f"conclave custody attend --approve {fingerprint},{old}"
        hers = alice.spawn(f"{attend} {files}")
        world.bob.spawn(attend).ends()
        self.assertIn("is still a share of this set", hers.ends(well=False))

    def test_a_rekey_goes_on_after_interruptions_and_keeps_old_shares_until_there_is_a_backup(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, alice, bob = world.ops, world.alice, world.bob
        ops("backup take --to repository")
        old, line = ops("custody status")["nodes"][0]["set_id"], "conclave custody rotate-root --wait"
        ops.spawn(line).says("waiting for").kill()
        alice.spawn("conclave custody attend").says("waiting for").kill()
        fingerprint = re.search(r"approved the rekey with the fingerprint (\S+)", bob.refused("conclave custody attend --yes"))[1]
        leading, attend = ops.spawn(line).says("going on"), f"conclave custody attend --approve {fingerprint},{old}"
        alice.spawn(attend).says("you have approved").kill()
        for it in [who.spawn(attend) for who in (alice, bob)]:
            it.says("your share is a new one").says("backup take").kill()
        leading.kill()
        leading = ops.spawn(line).says("going on")
        self.assertIn("keep your old share", alice.attempt(attend).stderr.decode())
        self.assertEqual(self.files(alice), ["identity.txt", f"identity.txt.{old}", "share.age", f"share.age.{old}"])
        ops("backup take --to repository")
        leading.ends()
        world.nodes[0].restart()
        for it in [who.spawn(attend) for who in (alice, bob)]:
            it.ends()
        self.assertEqual([self.files(it) for it in (alice, bob)], [["identity.txt", "share.age"]] * 2)
        ops.round_trip()

    def test_a_repeated_rekey_does_not_adopt_other_terms_and_a_waiting_custodian_undoes_no_seal(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, line = world.ops, "conclave custody rotate-root --replace-secrets --wait"
        ops.spawn(line).says("waiting for").kill()
        self.assertNotIn("going on", ops.refused(f"{line} --overlap 0"))
        waiting = world.alice.spawn("conclave custody attend --yes").says("waiting for")
        ops("custody seal --all --reason intruder")
        ops("custody abandon")
        self.assertIn("kms1 has not got your share", waiting.ends())
        self.assertEqual(ops("custody status")["nodes"][0]["submitted_by"], [])

    def test_a_repeated_replace_revokes_the_old_node_and_one_node_changes_no_profile(self):
        world = self.world().plan().start().hold_ceremony()
        ops, (old, _, last), new = world.ops, world.nodes, Node(world, "kms4")
        old.kill()
        line = f"conclave cluster replace kms1 --with {new.place}"
        first = ops.spawn(line).says("waiting for")
        new.run(new.enrolment())
        new.start()
        first.says("custodians to unseal")
        until(lambda: "kms1" not in ops.run("conclave cluster members"))
        first.kill()
        ops("authority admit")
        second = ops.spawn(line)
        for it in [who.spawn(f"conclave custody attend --trust-node {new.fingerprint}") for who in world.custodians]:
            it.ends()
        second.ends()
        checked = f"openssl verify -crl_check -CAfile {ops.authority}/ca.pem -CRLfile {ops.authority}/crl.pem {old.tls}/cert.pem"
        self.assertIn("revoked", ops.refused(checked))
        self.assertIn("no member has the name kms11", ops.refused(line.replace("kms1", "kms11")))

        last.kill()
        ops("custody rotate-kek")
        fingerprint = re.search(r"the rekey with the fingerprint (\S+)", world.alice.refused("conclave custody attend"))[1]
        for it in [who.spawn(f"conclave custody attend --approve {fingerprint}") for who in world.custodians]:
            self.assertIn("kms3 does not answer", it.ends())

        (settings,) = ops.profile.glob("*.toml")
        settings.write_text(settings.read_text().replace(new.api, old.api))
        self.assertNotIn("members have changed", ops.status())

    def test_a_plan_switches_the_console_on_and_foreign_words_work(self):
        world = self.world(1)
        ops, node = world.ops, world.nodes[0]
        ops("cluster plan --node a.kms.invalid --admin ops --custodian alice,bob --hsm software --console kms.invalid --authority other")
        config = node.run(f"conclaved enrol --config node.toml {world.invitation('a')} --print config")
        self.assertRegex(config, r'(?s)\[console\].*domain = "kms.invalid"')

        world.plan().start().hold_ceremony()
        self.assertEqual(ops("key describe demo/first"), ops("key get demo/first"))
        self.assertEqual(ops("whoami"), ops("access whoami"))
        self.assertIn("conclave key destroy", ops.refused("conclave key delete demo/first"))
        self.assertIn("has no backup", ops.refused("conclave status --check"))
        self.assertIn("Act soon", ops.run("conclave status"))
        ops(f"access credential create app --for demo --until 90d --out token --endpoint {node.api},{node.api}")
