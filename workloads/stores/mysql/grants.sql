GRANT REPLICATION CLIENT ON *.* TO splitbrain@'%';
GRANT SELECT ON performance_schema.* TO splitbrain@'%';
SET sql_log_bin = 1;
