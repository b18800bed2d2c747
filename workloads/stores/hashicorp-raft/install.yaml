hashicorp-raft:
  needs: [go, curl]
  script: install.sh
