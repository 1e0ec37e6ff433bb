# shellcheck shell=bash
# Stores a message in the stream ORDERS through the host $1. It starts much faster than nats_request.py.
exec 3<>"/dev/tcp/$1/4222"
printf 'CONNECT {"verbose":false}\r\nSUB in%s 1\r\nPUB ORDERS in%s 1\r\nx\r\n' $$ $$ >&3
grep -q '"seq": *[1-9]' <&3
