#!/usr/bin/env python3
from collections import defaultdict

from antithesis.assertions import always

import shop

holders = defaultdict(list)
for receipt in shop.RECEIPTS.read_text().splitlines():
    seat, customer = receipt.split()
    holders[int(seat)].append(customer)

for seat, customers in sorted(holders.items()):
    always(len(customers) == 1, "no ticket is sold twice", {"seat": seat, "sold to": customers})

twice = sum(len(customers) > 1 for customers in holders.values())
print(f"{twice} of {len(holders)} seats were sold twice")
