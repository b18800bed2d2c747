SET GLOBAL rpl_semi_sync_master_enabled = {semi-sync};
SET GLOBAL read_only = 0;
