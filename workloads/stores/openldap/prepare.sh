#!/bin/sh
# Writes slapd.conf, and creates the same initial database on all nodes.
set -eu
. "${0%/*}/vars.sh"
PATH=$PATH:/usr/sbin
# The packages may have been unpacked anywhere.
root=$(dirname "$(command -v slapd)")/../..
mkdir -p "$DATA/main" "$DATA/log"
umask 077
{
    cat <<END
include "$root/etc/ldap/schema/core.schema"
modulepath "$root/usr/lib/ldap"
moduleload back_mdb
moduleload syncprov
moduleload accesslog
loglevel 0
sizelimit unlimited
serverID $ID
access to * by anonymous auth
END
    delta=
    if [ "$SYNCDATA" = accesslog ]; then
        delta='logbase=cn=log logfilter="(&(objectClass=auditWriteObject)(reqResult=0))"'
        cat <<END
database mdb
suffix cn=log
rootdn cn=admin,o=test
directory $DATA/log
maxsize 1000000000
index entryCSN,objectClass,reqEnd,reqResult,reqStart,reqDN eq
$DIRECTIVE
overlay syncprov
syncprov-nopresent true
syncprov-reloadhint true
END
        [ "$LOG_CHECKPOINT" = 0 ] || echo "syncprov-checkpoint $LOG_CHECKPOINT 1"
    fi
    cat <<END
database mdb
suffix o=test
rootdn cn=admin,o=test
rootpw $PASSWORD
directory $DATA/main
maxsize 1000000000
index objectClass,entryCSN,entryUUID eq
$DIRECTIVE
END
    for provider in $PROVIDERS; do
        cat <<END
syncrepl rid=${provider%=*} provider=ldap://${provider#*=} searchbase=o=test type=refreshAndPersist
  bindmethod=simple binddn=cn=admin,o=test credentials=$PASSWORD
  retry="1 +" network-timeout=2 timeout=2 syncdata=$SYNCDATA $delta
END
    done
    [ -z "$PROVIDERS" ] || echo "multiprovider on"
    echo "overlay syncprov"
    [ "$SESSIONLOG" = 0 ] || echo "syncprov-sessionlog $SESSIONLOG"
    [ "$CHECKPOINT" = 0 ] || echo "syncprov-checkpoint $CHECKPOINT 1"
    [ -z "$delta" ] || printf '%s\n' "overlay accesslog" "logdb cn=log" "logops writes" "logsuccess true"
} >"$DIR/slapd.conf"

# The entry `s` is for `sets: values`. If clients created it at two providers, one copy would be dropped.
slapadd -f "$DIR/slapd.conf" -b o=test <<END
dn: o=test
objectClass: organization
o: test
entryUUID: 00000000-0000-1000-8000-000000000001
entryCSN: 20200101000000.000000Z#000000#001#000000
contextCSN: 20200101000000.000000Z#000000#001#000000

dn: cn=s,o=test
objectClass: device
cn: s
entryUUID: 00000000-0000-1000-8000-000000000002
entryCSN: 20200101000000.000000Z#000000#001#000000
END
