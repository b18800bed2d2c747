# The part of the description of `splitbrain run mysql --url URL` that is particular to this store.
name: mysql
driver: splitbrain-mariadb
role: /role
