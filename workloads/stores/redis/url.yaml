# The store-specific part of the target for `splitbrain run redis --url URL`.
name: redis
driver: splitbrain-redis
role: /role
