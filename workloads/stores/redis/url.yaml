# The part of the description of `splitbrain run redis --url URL` that is particular to this store.
name: redis
driver: splitbrain-redis
role: /role
