antietcd:
  needs: [npm]
  script: install.sh
