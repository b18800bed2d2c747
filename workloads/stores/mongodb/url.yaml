# The store-specific part of the target for `splitbrain run mongodb --url URL`.
name: mongodb
driver: splitbrain-mongodb
# No `atomic-list`: outside a transaction, a `find` over a range is not from one point in time.
can: [compare-and-set, delete, list, increment, list-append, transaction]
role: /role
