# Valkey, the fork of Redis 7.2. It has the same commands and configuration files.
name: valkey
like: redis
about: Valkey with Sentinel; replication is asynchronous, so acknowledged writes can be lost
package: valkey
set: { program: valkey }
