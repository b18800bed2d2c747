SET GLOBAL rpl_semi_sync_source_enabled = {semi-sync};
SET GLOBAL read_only = 0;
