# The store-specific part of the target for `splitbrain run postgres --url URL`.
name: postgres
driver: splitbrain-postgres
can: [compare-and-set, delete, atomic-list, increment, list-append, transaction]
role: /role
