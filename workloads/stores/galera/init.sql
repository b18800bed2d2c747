# The first server creates the tables. The others receive them in the state transfer.
SET wsrep_on = 0;
CREATE DATABASE IF NOT EXISTS splitbrain CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
CREATE TABLE IF NOT EXISTS splitbrain.pairs (name VARCHAR(99) PRIMARY KEY, value BIGINT);
CREATE TABLE IF NOT EXISTS splitbrain.lists (name VARCHAR(99) PRIMARY KEY, items LONGTEXT);
CREATE TABLE IF NOT EXISTS splitbrain.promotions (number BIGINT AUTO_INCREMENT PRIMARY KEY);
CREATE USER IF NOT EXISTS splitbrain@'%' IDENTIFIED BY '{cluster.password}';
GRANT ALL PRIVILEGES ON *.* TO splitbrain@'%';
SET wsrep_on = 1;
