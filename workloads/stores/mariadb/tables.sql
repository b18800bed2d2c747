# Every server creates the same tables itself, outside of replication. grants.sql continues this file.
SET sql_log_bin = 0;
CREATE USER IF NOT EXISTS operator@'%' IDENTIFIED BY '{cluster.password}';
GRANT ALL PRIVILEGES ON *.* TO operator@'%' WITH GRANT OPTION;
CREATE DATABASE IF NOT EXISTS splitbrain CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;
CREATE TABLE IF NOT EXISTS splitbrain.pairs (name VARCHAR(99) PRIMARY KEY, value BIGINT);
CREATE TABLE IF NOT EXISTS splitbrain.lists (name VARCHAR(99) PRIMARY KEY, items LONGTEXT);
CREATE TABLE IF NOT EXISTS splitbrain.promotions (number BIGINT AUTO_INCREMENT PRIMARY KEY);
# Clients lack the privilege to write to a read-only server.
CREATE USER IF NOT EXISTS splitbrain@'%' IDENTIFIED BY '{cluster.password}';
GRANT SELECT, INSERT, UPDATE, DELETE ON splitbrain.* TO splitbrain@'%';
