# The store-specific part of the target for `splitbrain run etcd --url URL`.
name: etcd
driver: splitbrain-etcd
# Every member takes writes, so roles do not matter.
