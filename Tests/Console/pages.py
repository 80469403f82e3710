"""Console test steps for a cluster under load. Each step takes the tab and the cluster."""

import base64
import json
import re
import time
from pathlib import Path

from browser import expect, shell
from cluster import eventually, order

ROWS = ".records li"


def every_page(tab, cluster):
    cluster.commit("archive", "orders", [0] * 6)
    cluster.commit("fraud-check", "payments", [0] * 3)
    rate = re.compile(r"[1-9][\d.]* k?B/s")

    tab.open("", "All is well")
    tab.sees("orders", within=tab.card("Busiest partitions"))
    tab.run_commands()

    tab.open("groups/billing", "Next record", "stable", re.compile(r"orders:\d.*orders:\d"))
    tab.look("group")
    tab.run_commands()
    tab.open("groups/archive", "No active members", "customer-", "falling behind")
    tab.look("group-behind", variants=False)
    tab.open("groups", "billing", "archive", "falling behind")
    tab.look("groups")
    tab.run_commands()

    tab.open("topics", "orders", rate)
    tab.look("topics")
    tab.run_commands()
    tab.press("Lag")
    expect(tab.main.locator(".strip [title$=' s']:not([title$=': 0 s'])").first).to_be_visible()
    assert tab.page.url.endswith("#/topics?show=lag")

    tab.open("topics/orders", "in sync", "archive", rate)
    expect(tab.card("Config overrides").locator("li:visible")).to_have_text([re.compile(r"retention\.ms3 days")])
    tab.look("topic")
    tab.run_commands()

    tab.open("nodes", "Broker 4", "leader", "free of", "Safe to stop? Yes")
    tab.look("nodes")
    tab.run_commands()

    tab.open("access?user=alice&operation=read&type=topic&name=orders", "Denied: alice may not read", "No ACLs")
    tab.run_commands()
    tab.open("topics/nowhere", "does not exist")
    tab.open("groups/nobody", "There is no group")
    tab.open("%zz", "Page not found")
    tab.open("", "All is well")
    tab.look("home")


def live_tail(tab, cluster):
    tab.open("records", "orders")
    tab.main.get_by_role("link", name="orders", exact=True).click()
    tab.sees("live", "customer-")
    first = tab.main.locator(ROWS).first
    expect(first).not_to_have_text(first.text_content())

    # Typed text and focus are preserved while new records are rendered.
    box = tab.main.get_by_label("Key")
    box.fill("half typed")
    expect(first).not_to_have_text(first.text_content())
    expect(box).to_be_focused()
    expect(box).to_have_value("half typed")
    box.fill("")

    tab.press("Pause")
    tab.sees("paused")
    first.locator("summary").click()
    tab.sees("Value · JSON", '"status": ')
    tab.press("Resume")
    tab.sees("paused while you read")
    tab.look("records")
    tab.run_commands()


def search(tab, cluster):
    cluster.create("ledger", 3)
    start = (int(time.time()) - 3600) * 1000
    for partition in range(3):
        records = [order(3 * number + partition) | {"timestamp": start + 1000 * number} for number in range(400)]
        records[100 + partition] |= {
            "key": {"text": "needle"}, "value": {"json": {"items": [{"sku": f"rare-{partition}"}]}},
            "headers": [{"name": "trace", "value": {"text": f"t={partition}"}}]}
        cluster.produce("ledger", partition, records)

    def at(second):
        return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(start / 1000 + second))

    for conditions, hits in [
        ({"key": "needle"}, 3), ({"header": "trace=t=1"}, 1), ({"json": "items[*].sku=rare-2"}, 1),
        ({"from": at(10), "to": at(14), "partition": 1}, 4), ({"text": "absent"}, 0), ({"text": "rare-"}, 3),
    ]:
        tab.open("records/ledger", "Latest records")
        tab.fill(tab.main, **conditions)
        tab.page.keyboard.press("Enter")
        tab.sees("Scanned")
        expect(tab.main.locator(ROWS)).to_have_count(hits)
        printed = shell(tab.command_lines()[0], codes=(0,) if hits else (0, 1))
        assert len(printed.splitlines()) == hits, printed

    # The URL alone reproduces the search.
    tab.page.reload()
    expect(tab.main.locator("mark")).to_have_count(3)
    tab.look("search")

    # A search with many hits pauses, and resumes without losing or repeating any.
    tab.open("records/ledger?text=order&partition=0", "100 hits so far", "Stopped at")
    for hits in "200 hits so far", "300 hits so far", "399 hits":
        tab.press("Continue")
        tab.sees(hits)
    expect(tab.main.locator(ROWS)).to_have_count(399)
    tab.open("records/ledger?from=yesterday", "is not a valid time")


def hostile_contents(tab, cluster):
    """Record contents and names cannot inject markup or shell commands."""
    attack = "<img src=//example.com/x onerror=alert(1)><script>alert(2)</script>"
    attack += "'\"; touch hacked; $(touch hacked) `touch hacked` \\"
    record = {
        "key": {"text": attack}, "value": {"text": attack + "\n\x1b[2J\u202e" + "W" * 3000},
        "headers": [{"name": attack, "value": {"bytes": "/wAB"}}]}
    cluster.create("-odd")
    cluster.produce("-odd", 0, [
        record, {"value": {"text": '{"id":12345678901234567890,"tag":"</pre>"}'}},
        {"key": {"text": "gone"}}, {"value": {"bytes": base64.b64encode(bytes(range(256))).decode()}},
        {"value": {"text": "[" * 20000 + "]" * 20000}}])

    tab.open("records/-odd", "<img src=", "no value", "0x000102")
    expect(tab.main.locator(ROWS)).to_have_count(5)
    for summary in tab.main.locator("summary").all():
        summary.click()
    tab.sees('"id": 12345678901234567890', "\\u001b[2J\\u202e", "00f0  f0 f1", "is truncated")
    tab.look("hostile", variants=False)

    tab.open("records/-odd/0/0", "<script>")
    assert json.loads(shell(tab.command_lines()[0]))["key"] == attack
    assert json.loads(shell(tab.copied("Copy as curl: fetch")))["hits"][0]["record"]["key"] == record["key"]
    shell(tab.copied("Copy as curl: produce"))
    assert {name: cluster.records("-odd", offset=5)[0][name] for name in record} == record

    for group in attack, "-a/b?c#d%\u202e":
        cluster.commit(group, "-odd", [0])
        tab.open("groups", group[:6])
        tab.main.get_by_role("link", name=group[:6]).click()
        tab.sees("Next record", "No active members")
        expect(tab.main.locator("img, script")).to_have_count(0)
        tab.look("hostile-group", variants=False)
        tab.run_commands()
        cluster.call("Groups/DeleteGroup", group=group)
    assert not Path("hacked").exists()


def read_only_until_allowed(tab, cluster):
    tab.open("topics", "orders")
    tab.press("Create topic")
    tab.fill(name="unwanted")
    tab.sees("Creates unwanted", "The console is read-only", within=tab.dialog)
    expect(tab.dialog.locator("button.primary")).to_have_attribute("aria-disabled", "true")
    tab.page.keyboard.press("Enter")
    tab.cancel()
    reading = re.compile("/(Describe|List|Metadata|Search|Explain|FetchOffsets|Plan)")
    assert all(map(reading.search, tab.methods)), tab.methods
    tab.press("Allow changes", tab.page)
    tab.sees("Changes allowed", within=tab.page.locator("#session"))


def topic_by_keyboard(tab, cluster):
    keys = tab.page.keyboard

    def tab_to(text):
        for _ in range(40):
            keys.press("Tab")
            if tab.page.evaluate("document.activeElement.textContent.trim()") == text:
                assert tab.page.evaluate("getComputedStyle(document.activeElement).outlineStyle") != "none"
                return keys.press("Enter")
        raise AssertionError(f"the keyboard does not reach {text}")

    tab.page.goto("about:blank")
    tab.open("", "Recent events")
    tab_to("Topics")
    tab.sees("by partition")
    keys.press("/")
    keys.type("paym")
    expect(tab.main.locator("tbody tr")).to_have_count(1)
    keys.press("Shift+Tab")
    keys.press("Enter")
    expect(tab.dialog).to_be_visible()
    tab.cancel()
    expect(tab.main.get_by_role("button", name="Create topic")).to_be_focused()
    keys.press("Enter")
    keys.type("typed")
    tab.sees("Creates typed", within=tab.dialog)
    tab_to("Create topic")
    tab.sees("Config overrides")
    assert cluster.topic("typed")


def topic_changes(tab, cluster):
    def state():
        configs = cluster.call("Admin/DescribeConfigs", resourceType="CONFIG_RESOURCE_TYPE_TOPIC", resourceName="notes")
        own = {entry["name"]: entry["value"] for entry in configs["entries"] if entry["source"] == "topic"}
        return len(cluster.topic("notes")["partitions"]), own

    def check_record():
        written = cluster.records("notes", 1)[0]
        assert (written["key"], written["value"]) == ({"text": "it's"}, {"text": "two\nlines"}), written
        assert written["headers"] == [{"name": "from", "value": {"text": "a test"}}], written

    tab.open("topics", "orders")
    tab.press("Create topic")
    tab.fill(name="notes", partitions=2, replicas=9)
    expect(tab.dialog.locator(".note.bad")).to_be_visible()
    tab.fill(replicas=2, configs="segment.ms=3600000")
    create = tab.confirm("Creates notes with 2 partitions. Each record is replicated to 2 brokers.")
    tab.sees("segment.ms", "60 min", "in sync")
    assert state() == (2, {"segment.ms": "3600000"})

    tab.press("Alter")
    tab.fill(partitions=3, configs="retention.ms=86400000")
    tab.sees("Records beyond this limit will be permanently deleted", within=tab.dialog)
    tab.look("alter")
    alter = tab.confirm("Adds 1 partition", "from 7 days to 24 hours")
    eventually("the topic is altered", lambda: state() == (3, {"retention.ms": "86400000"}))

    cluster.call("Broker/ListOffsets", topic="notes", partition=1, latest=True)
    cluster.call("Broker/ListOffsets", topic="notes", partition=2, latest=True)
    tab.open("records/notes", "No records yet")
    tab.press("Produce a record")
    tab.fill(key="it's", value="two\nlines", partition=1, headers="from=a test")
    produce = tab.confirm("Appends 9 B of text to partition 1")
    tab.sees("two lines")
    check_record()

    tab.open("topics/notes", "in sync")
    tab.press("Delete")
    tab.sees("Deletes 3 partitions with 1 record", within=tab.dialog)
    expect(tab.dialog.locator("button.primary")).to_have_attribute("aria-disabled", "true")
    tab.fill(name="notes")
    delete = tab.confirm()
    eventually("the topic is gone", lambda: not cluster.topic("notes"))

    # The command lines shown in the dialogs have the same effects.
    shell(create)
    eventually("the topic is there", lambda: cluster.topic("notes"))
    shell(alter)
    eventually("the topic is altered", lambda: state() == (3, {"retention.ms": "86400000"}))
    shell(produce)
    check_record()
    shell(delete)


def reset_offsets(tab, cluster):
    start = int(cluster.records("ledger")[0]["timestamp"]) / 1000
    cluster.commit("audit", "ledger", [400] * 3)
    tab.open("groups/audit", "at the end")
    tab.press("Reset offsets")
    tab.fill(time=time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(start + 50)))
    preview = re.compile(r"Replays 1,050 records since \d")
    expect(tab.dialog.locator("button.primary")).to_have_attribute("aria-disabled", "false")
    tab.sees(preview, within=tab.dialog)
    tab.look("reset")
    assert cluster.offsets("audit") == [400] * 3

    # A stale preview is refreshed instead of applied.
    cluster.commit("audit", "ledger", [399] * 3)
    tab.press("Reset offsets", tab.dialog)
    tab.sees("Nothing was applied", within=tab.dialog)
    assert cluster.offsets("audit") == [399] * 3
    line = tab.confirm("Replays 1,047 records")
    assert cluster.offsets("audit") == [50] * 3
    tab.sees("1,050")

    tab.press("Reset offsets")
    tab.dialog.get_by_label("Reset to").select_option("latest")
    tab.confirm("Skips 1,050 records")
    assert cluster.offsets("audit") == [400] * 3
    shell(line)
    assert cluster.offsets("audit") == [50] * 3

    tab.press("Delete")
    line = tab.confirm("Deletes the committed offsets of 3 partitions")
    assert "audit" not in [group["group"] for group in cluster.call("Groups/ListGroups")["groups"]]
    cluster.commit("audit", "ledger", [0])
    shell(line)

    tab.open("groups/billing", "stable")
    tab.press("Reset offsets")
    tab.sees("only while the group is empty", within=tab.dialog)
    expect(tab.dialog.locator("button.primary")).to_have_attribute("aria-disabled", "true")
    tab.cancel()


def queue(tab, cluster):
    def acquire(most):
        answer = cluster.call(
            "Queues/Acquire", group="mailers", worker="mailer-1", topics=["jobs"], maxRecords=most, maxWaitMs=60000)
        return [int(found["record"]["offset"]) for found in answer["records"]]

    cluster.create("jobs")
    cluster.create("failed-jobs")
    jobs = [{"value": {"json": {"mail": "welcome", "to": f"user-{number}"}}} for number in range(10)]
    # The failing job forges dead-letter headers, and is so large that a search truncates the real ones.
    posing = {"dead-letter-topic": "jobs", "dead-letter-partition": "0", "dead-letter-offset": "9", "pad": "x" * 50000}
    jobs[1]["headers"] = [{"name": name, "value": {"text": text}} for name, text in posing.items()]
    cluster.produce("jobs", 0, jobs)
    cluster.call("Queues/Configure", group="mailers", settings={"deadLetterTopic": "failed-jobs", "lockMs": 3600000})
    assert [acquire(1) for _ in range(3)] == [[0], [1], [2]]
    cluster.call("Queues/Acknowledge", group="mailers", worker="mailer-1", acknowledgements=[
        {"topic": "jobs", "offset": 1, "type": "ACKNOWLEDGE_TYPE_REJECT", "reason": "no such mailbox"}])

    tab.open("groups", "mailers")
    tab.main.get_by_role("link", name="mailers").click()
    tab.sees("mailer-1", "no such mailbox", "Waiting7", "Acquired2", "Discarded1")
    tab.sees("jobs · 0:1", within=tab.card("Dead letters"))
    tab.look("queue")
    tab.run_commands()
    tab.press("Redeliver")
    line = tab.confirm("Redelivers 1 record")
    tab.sees("No dead letters are awaiting")
    eventually("the record is redelivered", lambda: 1 in acquire(10))
    shell(line)

    tab.press("Configure")
    tab.fill(maxDeliveries=7)
    shell(tab.confirm("discarded after delivery number 7"))
    tab.sees("Delivery limit7")


def killed_broker(tab, cluster):
    tab.open("", "All is well")
    cluster.kill(3)
    tab.sees(re.compile("[Bb]roker 3"), within=tab.main.locator(".health"))
    expect(tab.main.locator(".timeline .bad", has_text="broker 3").first).to_be_visible()
    tab.look("home-trouble")
    tab.open("topics", "under-replicated")
    tab.look("topics-trouble", variants=False)
    tab.open("topics/orders", "under-replicated")
    tab.open("records/orders", "live", "customer-")
    tab.open("groups", "billing")
    tab.open("nodes", "Safe to stop? No")
    tab.sees("down", within=tab.card("Broker 3"))
    tab.look("nodes-trouble")
    cluster.start(3)
    tab.open("", "All is well")


def cordon_and_drain(tab, cluster):
    card = tab.card("Broker 4")
    tab.open("nodes", "Broker 4")
    tab.press("Cordon", card)
    cordon = tab.confirm("will receive no new replicas")
    assert cluster.broker(4).get("cordoned")
    tab.press("Uncordon", card)
    uncordon = tab.confirm("will receive new replicas again")
    assert not cluster.broker(4).get("cordoned")
    shell(f"{cordon} && {uncordon}")

    tab.press("Drain", card)
    tab.sees(f"moves {cluster.broker(4)['replicas']} partitions", within=tab.dialog)
    tab.look("drain", variants=False)
    shell(tab.dialog.locator(".command code").text_content() + " --dry-run")
    tab.confirm()
    tab.sees("cordoned and empty", within=card)
    assert cluster.broker(4)["replicas"] == 0


def own_broker_killed(tab, cluster):
    """Kills and restarts the broker that serves the console."""
    tab.open("", "All is well")
    cluster.kill(1)
    banner = tab.page.locator("#connection")
    tab.sees("has been unreachable since", "broker 2", within=banner)
    tab.sees("Cluster health is unknown")
    tab.look("cut-off", variants=False)
    cluster.start(1)
    expect(banner).to_be_empty()
    expect(tab.main).not_to_contain_text("is unknown")


STEPS = [
    every_page, live_tail, search, hostile_contents, read_only_until_allowed, topic_by_keyboard, topic_changes,
    reset_offsets, queue, killed_broker, cordon_and_drain, own_broker_killed,
]
