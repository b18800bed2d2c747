GRANT REPLICA MONITOR ON *.* TO splitbrain@'%';
SET sql_log_bin = 1;
