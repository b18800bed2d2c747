# The part of the description of `splitbrain run mongodb --url URL` that is particular to this store.
name: mongodb
driver: splitbrain-mongodb
role: /role
install: "build it: cargo install --path workloads/drivers --features mongodb"
