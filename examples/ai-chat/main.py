"""A chat with a model, whose answers continue after a reload, in a second tab and across a killed node."""

import json
import os
import shutil
import urllib.error
import urllib.request

import stage
from tidegate import Tidegate

FILES = ["backend.mjs", "model.mjs", "nodes.mjs", "page.mjs", "index.html"]


def check_other_user(cluster, url, name):
    token = urllib.request.urlopen(f"{url}/token/ben", b"").read().decode()
    request = urllib.request.Request(f"{cluster.urls.split(',')[1]}/v1/stream/{name}")
    request.add_header("Authorization", f"Bearer {token}")
    try:
        urllib.request.urlopen(request)
    except urllib.error.HTTPError as error:
        assert error.code == 403, error
        return print(f"ok: ben cannot read ann's answer ({json.load(error)['code']})")
    raise AssertionError("ben has read ann's answer")


def check(on, cluster, url, tg):
    from playwright.sync_api import expect, sync_playwright

    expect.set_options(timeout=60_000)
    browser = on.stack.enter_context(sync_playwright()).chromium.launch(executable_path=os.environ["CHROMIUM"])
    first, second, other = (browser.new_page() for _ in range(3))
    first.goto(f"{url}/?name=ann")
    other.goto(f"{url}/?name=ben")
    expect(first.locator("h1")).to_have_text("Ask, ann")
    first.fill("input", "Will it resume?")
    first.press("input", "Enter")

    expect(first.locator(".writing")).to_contain_text("count: 1 2 3")
    first.reload()
    second.goto(f"{url}/?name=ann")
    for page in (first, second):
        expect(page.locator(".writing")).to_contain_text("count: 1 2 3")
    print("the answer continues after a reload, and in a second tab")

    # The backend and both tabs are connected to this node, and it leads the answer's partition.
    expect(first.locator(".writing")).not_to_contain_text("150", timeout=1_000)
    cluster.nodes[0].kill()
    whole = 'You asked "Will it resume?". I can only count:' + "".join(f" {number}" for number in range(1, 151))
    for page in (first, second):
        expect(page.locator(".answer:not(.writing)")).to_have_text(whole)
        expect(page.locator("#problem")).to_be_empty()
    print("killed the leader; both tabs have each word once, in order")

    expect(other.locator("li")).to_have_count(0)
    check_other_user(cluster, url, tg.api.list_keys("streams", prefix="ann/answers/")["items"][0]["key"])


def main(on):
    port = on.port()
    url = f"http://127.0.0.1:{port}"
    cluster = on.cluster(3, {"auth.required": "true", "cors.origins": url})
    key_file = on.until("the first key", lambda: next(on.folder.glob("node-*/admin.token"), None))
    print(f"Its key is in {key_file}")
    tg = on.stack.enter_context(Tidegate(cluster.urls, token=key_file.read_text()))
    if on.options.check:
        os.environ.pop("MODEL_URL", None)
        tg.api.ensure_topic("streams", {"partitions": 1, "replication_factor": 3, "config": {"key.index": "streams"}})
        tg.api.create_reassignment({"partitions": [{"topic": "streams", "partition": 0, "replicas": [1, 2, 3]}]})

        def first_node_leads():
            tg.api.elect_leaders({"kind": "preferred"})
            return tg.api.get_topic("streams")["partitions"][0]["leader"] == 1

        on.until("node 1 as the leader", first_node_leads)

    # Node.js looks for packages next to the files that import them.
    for name in FILES:
        shutil.copy(name, on.folder)
    (on.folder / "node_modules").symlink_to(stage.INSTALLED / "node_modules")
    on.start("backend", "node", "backend.mjs", port, cluster.urls, key_file, cwd=on.folder, show=True)
    on.until_served(url)

    if on.options.check:
        return check(on, cluster, url, tg)
    on.show(f"{url}/?name=ann")
    print(f"To kill the node that the page uses: kill -9 {cluster.nodes[0].child.pid}")
    cluster.nodes[0].may_end = True
    on.stay()


stage.run(main)
