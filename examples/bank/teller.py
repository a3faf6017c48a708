"""Decides on transfers, and books each as one transaction. Several tellers can run at once. Usage: teller.py SERVERS"""

import sys
from collections import Counter

from tidegate import Tidegate, TidegateError

PARTITIONS = 4


class Ledger:
    """The balances, as the sum of all entries. The entries of an account are in one partition."""

    def __init__(self):
        self.balances = Counter()
        self.next_offsets = [0] * PARTITIONS

    def catch_up(self, tg):
        for partition in range(PARTITIONS):
            page = {"caught_up": False}
            while not page["caught_up"]:
                page = tg.api.fetch_records("entries", partition, offset=self.next_offsets[partition])
                self.next_offsets[partition] = page["next_offset"]
                for record in page["records"]:
                    self.balances[record["value"]["account"]] += record["value"]["amount"]


def is_transfer(value):
    return isinstance(value, dict) and all(type(value.get(field)) is int for field in ["id", "from", "to", "amount"])


def book(transaction, transfers, ledger):
    # If another teller has written where this one has read, the balances are stale, and the transaction fails.
    for partition in {transfer["from"] % PARTITIONS for transfer in transfers}:
        transaction.expect("entries", partition, ledger.next_offsets[partition])

    balances = ledger.balances.copy()
    for transfer in transfers:
        amount = transfer["amount"]
        if 0 < amount <= balances[transfer["from"]] and transfer["to"] in balances:
            entries = [("debit", transfer["from"], -amount), ("credit", transfer["to"], amount)]
        else:
            entries = [("refusal", transfer["from"], 0)]

        for kind, account, change in entries:
            balances[account] += change
            entry = {"transfer": transfer["id"], "kind": kind, "account": account, "amount": change}
            transaction.produce("entries", entry, key=str(account), partition=account % PARTITIONS)


def main():
    ledger = Ledger()
    with Tidegate(sys.argv[1]) as tg:
        for batch in tg.batches("transfers", group="tellers", max_records=20, session_timeout_ms=3_000):
            transfers = [record.value for record in batch if is_transfer(record.value)]
            if len(transfers) < len(batch):
                print(f"teller: {len(batch) - len(transfers)} records are no transfers", file=sys.stderr)

            while True:
                ledger.catch_up(tg)
                try:
                    # The transfers count as read only if their entries are written.
                    with tg.transaction(batch) as transaction:
                        book(transaction, transfers, ledger)
                    break
                except TidegateError as error:
                    print(f"teller: {error}", file=sys.stderr)
                    # After another error, the group gives the batch out again.
                    if error.code != "offset-mismatch":
                        break


if __name__ == "__main__":
    main()
