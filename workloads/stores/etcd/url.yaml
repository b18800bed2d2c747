# The part of the description of `splitbrain run etcd --url URL` that is particular to this store.
name: etcd
driver: splitbrain-etcd
# Every member takes writes, so roles do not matter.
