galera:
  # The scripts find MariaDB's data files and the Galera library relative to the server, so all are unpacked.
  debian: [mariadb-server, mariadb-server-core, mariadb-client, mariadb-client-core, galera-4]
