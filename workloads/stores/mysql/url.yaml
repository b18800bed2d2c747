# The store-specific part of the target for `splitbrain run mysql --url URL`.
name: mysql
driver: splitbrain-mariadb
role: /role
