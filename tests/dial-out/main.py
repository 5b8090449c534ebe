"""The scenario of run.sh: agent (192.168.7.x) -> NAT (10.77.0.2) -> nginx (10.77.0.1) -> three servers on loopback."""

import os
import pathlib
import subprocess

from servers import Failure, call, scratch_directory, server_arguments, start, timed_wait

PROGRAM = os.path.abspath(os.environ["CRONCLAVE"])
MANUAL = (pathlib.Path(__file__).resolve().parents[2] / "docs/guides/dial-out.md").read_text()
KEY = "AAECAwQFBgcICQoLDA0ODw=="
HOSTS = {n: f"127.0.0.1{n}" for n in (1, 2, 3)}
NETWORK = """
ip link set lo up
ip netns add nat; ip netns add home
ip link add name wan type veth peer name out netns nat
ip -n nat link add name lan type veth peer name eth0 netns home
ip addr add 10.77.0.1/24 dev wan; ip link set dev wan up
ip -n nat addr add 10.77.0.2/24 dev out; ip -n nat link set dev out up
ip -n nat addr add 192.168.7.1/24 dev lan; ip -n nat link set dev lan up
ip -n home addr add 192.168.7.2/24 dev eth0; ip -n home link set dev eth0 up
ip -n home route add default via 192.168.7.1
ip netns exec nat sh -c 'echo 1 > /proc/sys/net/ipv4/ip_forward'
ip netns exec nat iptables -t nat -A POSTROUTING -o out -j MASQUERADE
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=cron \\
    -addext subjectAltName=IP:10.77.0.1 -keyout cron.key -out cron.pem 2> /dev/null
"""


def shell(script):
    return subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout


def log(name):
    return pathlib.Path(f"{name}.log").read_text()


def server(n):
    arguments = server_arguments(f"s{n}", HOSTS[n], HOSTS.values())
    return start(f"s{n}", PROGRAM, *arguments, "--encrypt", KEY, "--retry-interval", "1s")


def agent(name, flags, **variables):
    token = shell(f"'{PROGRAM}' init --encrypt {KEY} --bind-addr 127.0.0.11 2> /dev/null").strip()
    flags = f"--node-name {name} --data-dir {name} --tag name={name} --join-token {token} {flags}"
    return start(name, "ip", "netns", "exec", "home", PROGRAM, "agent", *flags.split(), **variables)


def is_alive(name, servers=(1, 2, 3)):
    has = lambda members: any(it["Name"] == name and it["statusText"] == "alive" for it in members or [])
    return all(has(call(HOSTS[n], "/v1/members")) for n in servers)


def nginx():
    """Starts nginx with the manual's configuration, and a second port that drops Upgrade."""
    text = MANUAL.split("```nginx\n")[1].split("```")[0]
    text = text.replace("10.0.0.", "127.0.0.1").replace("/etc/nginx/", f"{os.getcwd()}/")
    text = text.replace("proxy_read_timeout 30s", "proxy_read_timeout 5s")
    text += "server { listen 81; location / { proxy_pass http://cronclave; } }"
    paths = "".join(f"{it}_temp_path /run/{it};" for it in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    head = "daemon off; user root; pid /run/nginx.pid; error_log stderr; events {}"
    pathlib.Path("nginx.conf").write_text(f"{head} http {{ access_log off; {paths} {text} }}")
    start("nginx", "nginx", "-e", "stderr", "-c", f"{os.getcwd()}/nginx.conf")
    timed_wait("nginx", lambda: ":443 " in shell("ss -ltn"))


def main():
    shell(NETWORK)
    servers = {n: server(n) for n in (1, 2, 3)}
    timed_wait("three servers", lambda: all(is_alive(f"s{n}") for n in servers))
    nginx()
    good = "--connect https://10.77.0.1 --connect-ca-file cron.pem"
    for name, flags, text in [
        ("untrusted", "--connect https://10.77.0.1", "set connect-ca-file"),
        ("stripped", "--connect http://10.77.0.1:81", "pass the headers Upgrade"),
    ]:
        assert agent(name, flags).wait(120) == 1 and text in log(name), log(name)
    agent("far", good)
    timed_wait("the agent joins", lambda: is_alive("far"))
    assert shell("ip netns exec home ss -Hlntu") == "", "the agent listens"

    ticks = pathlib.Path("ticks").absolute()
    ticks.touch()
    job = {"name": "tick", "schedule": "@every 1s", "tags": {"name": "far:1"}, "executor": "shell"}
    job["executor_config"] = {"shell": "true", "command": f"echo $CRONCLAVE_DUE >> {ticks}"}
    timed_wait("the job is saved", lambda: call(HOSTS[1], "/v1/jobs", job))

    def runs_again(what, count=2):
        before = len(ticks.read_text().split())
        timed_wait(f"{count} runs {what}", lambda: len(ticks.read_text().split()) >= before + count)

    runs_again("beyond the timeout of nginx", 7)
    assert log("far").count("connected to") == 1, log("far")
    for n in servers:
        servers[n].kill()
        servers[n].wait()
        runs_again(f"without s{n}")
        servers[n] = server(n)
        timed_wait(f"s{n} is back", lambda: is_alive("far") and is_alive(f"s{n}"))

    before = log("far").count("connected to")
    shell("ip -n home addr flush dev eth0; ip -n home addr add 192.168.7.3/24 dev eth0")
    shell("ip -n home route replace default via 192.168.7.1")
    timed_wait("a connection from the new address", lambda: log("far").count("connected to") > before)
    runs_again("at the new address")
    dues = ticks.read_text().split()
    assert len(dues) == len(set(dues)), f"a run started twice: {dues}"

    pathlib.Path("proxy.conf").write_text("Port 3128\nListen 10.77.0.1\nConnectPort 443\nBasicAuth me secret\n")
    start("proxy", "tinyproxy", "-d", "-c", "proxy.conf")
    timed_wait("tinyproxy", lambda: ":3128 " in shell("ss -ltn"))
    shell("ip netns exec nat iptables -A FORWARD -p tcp --dport 443 --syn -j REJECT")
    agent("proxied", good, HTTPS_PROXY="http://me:secret@10.77.0.1:3128")
    timed_wait("an agent joins through tinyproxy", lambda: is_alive("proxied"))
    print(log("far"), "dial-out: passed", sep="")


with scratch_directory():
    try:
        main()
    except Failure:
        for file in sorted(pathlib.Path().glob("*.log")):
            print(f"--- {file}", *file.read_text().splitlines()[-25:], sep="\n")
        raise
