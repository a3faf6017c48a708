"""A chat whose pages talk to the node directly, each with a token that fixes its name."""

import os
import urllib.request

import stage
from tidegate import Tidegate, TidegateError


def check(on, cluster, url):
    from playwright.sync_api import expect, sync_playwright

    expect.set_options(timeout=60_000)
    chromium = on.stack.enter_context(sync_playwright()).chromium
    pages = {name: chromium.launch(executable_path=os.environ["CHROMIUM"]).new_page() for name in ["ann", "ben"]}
    said = []

    def say(name, text):
        pages[name].fill("input", text)
        pages[name].press("input", "Enter")
        said.append(name + text)

    def expect_all_said():
        for page in pages.values():
            expect(page.locator("li")).to_have_text(said)

    pages["ann"].goto(f"{url}/?name=ann%23x")
    expect(pages["ann"].locator("#problem")).to_contain_text("A name has")

    for name, page in pages.items():
        # Without the repeated announcements, only the state and the tombstone can tell who is here.
        page.add_init_script("window.setInterval = () => {}")
        page.goto(f"{url}/?name={name}")
    expect(pages["ann"].locator("#present")).to_have_text("Here: ann, ben")
    say("ann", "Is the node up?")
    expect_all_said()

    cluster.nodes[0].kill()
    expect(pages["ben"].locator("#problem")).to_have_text("Connecting…")
    say("ben", "No, it is down.")
    say("ben", "But this will arrive.")
    cluster.nodes[0].start()
    expect_all_said()
    print("killed the node; both browsers have each message once, in order")

    pages["ben"].fill("input", "One more")
    expect(pages["ann"].locator("#present")).to_have_text("Here: ann, ben (typing)")
    pages["ann"].reload()
    expect(pages["ann"].locator("#present")).to_have_text("Here: ann, ben (typing)")
    expect_all_said()
    pages.pop("ben").goto("about:blank")
    expect(pages["ann"].locator("#present")).to_have_text("Here: ann")
    print("a new page knows who is here and who types")

    with Tidegate(cluster.urls, token=urllib.request.urlopen(f"{url}/token/eve", b"").read().decode()) as eve:
        try:
            eve.produce("messages", "I am ann", headers={"author": "ann"}).result()
        except TidegateError as error:
            assert error.code == "forbidden" and "author" in error.detail, error
            return print(f"ok: a forged name is refused ({error})")
    raise AssertionError("eve has written as ann")


def main(on):
    port = on.port()
    url = f"http://127.0.0.1:{port}"
    cluster = on.cluster(1, {"auth.required": "true", "cors.origins": url})
    key_file = on.folder / "node-1/admin.token"
    print(f"Its key is in {key_file}")
    with Tidegate(cluster.urls, token=key_file.read_text()) as tg:
        tg.api.ensure_topic("messages", {"partitions": 1})
        tg.api.ensure_topic("presence", {"partitions": 1, "config": {"cleanup.policy": "compact"}})
    on.python("backend", "backend.py", port, cluster.urls, key_file)
    on.until_served(url)

    if on.options.check:
        return check(on, cluster, url)
    on.show(f"{url}/?name=ann")
    on.show(f"{url}/?name=ben")
    on.stay()


stage.run(main)
