"""Replays real flights through Kafka Streams, and shows the result live on a page."""

import shutil
import sys
import time

import flights
import stage

TOTALS = """
    select name, json_object('airline', name, 'flights', count(*), 'departureDelay', sum(delay), 'arrivalDelay', sum(arrival_delay))
    from flights join airlines using (carrier)
    where landed is not null
    group by name"""


def main(on):
    port = on.port()
    cluster = on.cluster(1, flights.SETTINGS | {"cors.origins": f"http://127.0.0.1:{port}"})
    data = flights.Flights(on, cluster.bootstrap)
    data.create_topics("windows", "totals")
    command = ["Board.java", cluster.bootstrap, on.folder / "state"]

    if not on.options.check:
        on.java("board", *command)
        on.in_background(data.replay, 600)
        on.start("page", sys.executable, "-m", "http.server", "--bind", "127.0.0.1", port)
        on.until_served(f"http://127.0.0.1:{port}")
        on.show(f"http://127.0.0.1:{port}/?port={cluster.urls.rpartition(':')[2]}")
        return on.stay()

    windows = data.follow("windows", flights.WINDOWS.format("flights"))
    totals = data.follow("totals", TOTALS)
    began = time.monotonic()
    board = on.java("board", *command)
    on.in_background(data.replay)

    for node in cluster.nodes:
        windows.until_begun()
        board.kill()
        shutil.rmtree(on.folder / "state")
        node.crash()
        board.start()
        print(f"killed the app and the node at {len(windows.keys):,} windows, and deleted the app's state")

    windows.until_right()
    totals.until_right()
    print(f"ok after {time.monotonic() - began:.1f} s")


stage.run(main, is_portable=True)
