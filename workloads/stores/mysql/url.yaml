# The store-specific part of the target for `splitbrain run mysql --url URL`.
name: mysql
driver: splitbrain-mariadb
can: [compare-and-set, delete, atomic-list, increment, list-append, transaction]
role: /role
