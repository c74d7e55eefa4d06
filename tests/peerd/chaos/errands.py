"""What a user can do while any one daemon stays down, through any address of the login."""

from pathlib import Path

from harness import PEERD


def run_errands(person, absent, random):
    history, name = person.cluster.history, f"errand-{absent.name}"
    piped, stored, secret = (random.randbytes(size).hex() for size in (50_000, 5000, 20))
    Path(name).write_text(stored)

    def insist(command, *arguments, stdin=None):
        host = random.choice([absent, *person.cluster.hosts])
        return person.insist(*command.split(), "--address", host.address, *arguments, stdin=stdin)

    insist("secret set", "ERRAND", stdin=secret)
    insist("volume put", name, name)
    script = f'cat - in/{name} | "$0" submit -i cat && printf %s "$ERRAND" | tr a-f A-F'  # the secret itself is masked
    result = insist("submit", "-i", "--volume", f"{name}=in:ro", "--secret", "ERRAND", "sh", "-c", script, PEERD, stdin=piped)
    history.expect(result.out == piped + stored + secret.upper(), "changed output", f"{name} has {len(result.out)} bytes: {result.err}")
    insist("submit", "--id", name, "echo", secret)
    log = insist("logs", name)
    history.expect(log.out == f"{secret}\n", "changed output", f"{name} has the log {log.out!r}: {log.err}")
