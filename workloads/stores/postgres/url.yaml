# The part of the description of `splitbrain run postgres --url URL` that is particular to this store.
name: postgres
driver: splitbrain-postgres
role: /role
