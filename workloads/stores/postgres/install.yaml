postgres:
  # `postgresql` only depends on the current version. The patterns (apt-patterns(7)) name its server and its
  # client, so that they are unpacked even if the system has them.
  debian:
    - postgresql
    - "?and(?name(^postgresql-[0-9]+$),?reverse-depends(?exact-name(postgresql)))"
    - "?and(?name(^postgresql-client-[0-9]+$),?reverse-depends(?reverse-depends(?exact-name(postgresql))))"
  debian-path: [usr/lib/postgresql/*/bin]
  registry: { conda: postgresql }
