# The store-specific part of the target for `splitbrain run postgres --url URL`.
name: postgres
driver: splitbrain-postgres
role: /role
