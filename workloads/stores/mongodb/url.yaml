# The store-specific part of the target for `splitbrain run mongodb --url URL`.
name: mongodb
driver: splitbrain-mongodb
can: [compare-and-set, delete, atomic-list, increment, list-append, transaction]
role: /role
