openldap:
  debian: [slapd, ldap-utils]
