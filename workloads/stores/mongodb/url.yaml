# The part of the description of `splitbrain run mongodb --url URL` that is particular to this store.
name: mongodb
driver: splitbrain-mongodb
role: /role
