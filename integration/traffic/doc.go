// Package traffic tests that services answer every request: the main job, and updates under load.
//
// It also tests the protocols of sites, with the server in integration/internal/images/site, and with the machine's own
// gunicorn and Socket.IO, which tasks run through bind mounts.
//
// `make bench-sites` compares sites with other proxies. It needs wrk, nginx, Knot, Traefik and Caddy, and installs them
// if it can.
package traffic
