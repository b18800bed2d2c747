# The store-specific part of the target for `splitbrain run etcd --url URL`.
name: etcd
driver: splitbrain-etcd
can: [compare-and-set, delete, list-append, transaction, idempotency-key, lock, fencing-token]
# Every member takes writes, so roles do not matter.
