#!/bin/bash
# Installs antietcd from npm into the directory $1.
exec npm install --global --prefix "$1" antietcd@1.3
