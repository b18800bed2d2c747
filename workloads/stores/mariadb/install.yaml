mariadb:
  # The scripts find MariaDB's data files relative to the server, so all of its packages are unpacked.
  debian: [mariadb-server, mariadb-server-core, mariadb-client, mariadb-client-core]
