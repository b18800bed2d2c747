# The store-specific part of the target for `splitbrain run redis --url URL`.
name: redis
driver: splitbrain-redis
# No `atomic-list`: it would scan the user's keys.
can: [compare-and-set, delete, increment, list-append, transaction, log, lock, fencing-token]
role: /role
