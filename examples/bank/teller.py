"""Decides on transfers, and books each as one transaction. Several tellers can run at once. Usage: teller.py SERVERS"""

import sys
from collections import Counter

from tidegate import Tidegate, TidegateError


class Ledger:
    """The balances, as the sum of each account's entries. An account is a key of the topic `entries`."""

    def __init__(self):
        self.balances = Counter()
        # The offset after each account's last entry, or 0 for an unknown account.
        self.key_ends = Counter()

    def catch_up(self, tg, accounts):
        for account in accounts:
            for record in tg.keys.history("entries", str(account), offset=self.key_ends[account]):
                self.balances[account] += record.value["amount"]
                self.key_ends[account] = record.offset + 1


def is_transfer(value):
    return isinstance(value, dict) and all(type(value.get(field)) is int for field in ["id", "from", "to", "amount"])


def book(transaction, transfers, ledger):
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
            # If another teller has written to the account, its balance is stale, and the transaction fails.
            # A credit does not depend on the balance, so it needs no condition.
            expected = None if kind == "credit" else ledger.key_ends[account]
            transaction.produce("entries", entry, key=str(account), expected_key_end=expected)


def main():
    ledger = Ledger()
    with Tidegate(sys.argv[1]) as tg:
        for batch in tg.batches("transfers", group="tellers", max_records=20, session_timeout_ms=3_000):
            transfers = [record.value for record in batch if is_transfer(record.value)]
            if len(transfers) < len(batch):
                print(f"teller: {len(batch) - len(transfers)} records are no transfers", file=sys.stderr)

            while True:
                ledger.catch_up(tg, {transfer[side] for transfer in transfers for side in ["from", "to"]})
                try:
                    # The transfers count as read only if their entries are written.
                    with tg.transaction(batch) as transaction:
                        book(transaction, transfers, ledger)
                    break
                except TidegateError as error:
                    print(f"teller: {error}", file=sys.stderr)
                    # After another error, the group gives the batch out again.
                    if error.code != "key-changed":
                        break


if __name__ == "__main__":
    main()
