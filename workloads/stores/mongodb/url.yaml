# The store-specific part of the target for `splitbrain run mongodb --url URL`.
name: mongodb
driver: splitbrain-mongodb
role: /role
