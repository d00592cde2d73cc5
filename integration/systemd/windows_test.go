package systemd

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// windowsProject writes a project as an editor on Windows would: with CRLF, and a backslash in a path.
const windowsProject = `
mkdir -p conf/bin settings
printf '#!/bin/sh\necho "$GREETING from $(cat /built)"\nexec sleep 100000\n' >conf/bin/start
printf 'an image' >built
printf '%s\r\n' 'FROM shell:1' 'COPY built /' 'RUN mkdir /in' >Dockerfile
printf '%s\r\n' GREETING=hello >settings/app.env
printf '%s\r\n' 'services:' '  app:' '    build: .' '    command: /conf/bin/start' '    stop_signal: SIGKILL' \
	'    env_file: settings\app.env' '    volumes: ["./conf:/conf:ro", "data:/data"]' 'volumes: {data: }' >compose.yaml
`

// startWine starts Wine's own processes, which would otherwise come and go with each command, and share its output.
const startWine = `mkdir -p '.wine/drive_c/My Shop'
{ wineserver --persistent && WINEDLLOVERRIDES=mscoree,mshtml= wineboot --init; } >wine.log 2>&1 ||
	{ cat wine.log; exit 1; }`

// inWine begins a script in the project's directory, which is C:\My Shop. Wine itself prints nothing.
const inWine = `export LANG=C.UTF-8 WINEDEBUG=-all
meshswarm() { wine ~/meshswarm.exe "$@"; }
cd ~/.wine/drive_c/My\ Shop
`

// TestTrixieWindows manages a swarm with the command for Windows, under Debian 13's Wine.
//
//test:tags trixie
func TestTrixieWindows(t *testing.T) {
	skiptest.NotInCI(t)
	program := lab.WindowsBinary(t)
	hosts := lab.NewHosts(t, 1)
	s := swarm{T: t, laptop: hosts.Laptop, server: hosts.AddTrixieHost(t, "windows", 100, lab.NoEngine)}
	s.create(hosts.Servers[0])
	s.server.Upload(t, program, "meshswarm.exe")
	s.wantText(s.server.Login(t, "wine --version 2>&1"), "wine-10.")
	s.server.Login(t, "sudo loginctl enable-linger ada")
	s.server.Login(t, startWine)
	s.run("meshswarm access add ada --role admin; ssh windows 'cat >.wine/drive_c/ada.access' <ada.access")
	run := func(script string) string {
		t.Helper()
		out := s.server.Login(t, inWine+`export MESHSWARM_HOST='C:\ada.access'`+"\n"+script)
		t.Logf("%s\n%s", script, out)
		return out
	}
	s.wantText(run("meshswarm version"), "windows/amd64")

	run(windowsProject + "meshswarm deploy --build --wait shop")
	s.await("meshswarm logs shop_app", "hello from an image\n")
	s.wantText(run("meshswarm logs shop_app"), "hello from an image\n")

	// A drive letter is not the name of a service, and no byte of a file changes on its way.
	run(`mkdir -p up/sub; head -c 300000 /dev/urandom >up/sub/größe.bin
		meshswarm cp 'C:\My Shop\up' shop_app:/data
		meshswarm cp 'up\sub\größe.bin' shop_app:/in/one
		meshswarm cp shop_app:/data/up 'C:\My Shop\down'
		meshswarm cp shop_app:/in/one '.\one'
		diff -r up down; cmp up/sub/größe.bin one`)
	sum, _, _ := strings.Cut(run("sha256sum one"), " ")
	s.wantText(run("meshswarm exec shop_app sha256sum /data/up/sub/größe.bin"), sum)
	s.wantText(run("meshswarm exec shop_app sh -c 'exit 7' || echo code $?"), "code 7")

	run(`meshswarm stack stop shop
		meshswarm cp .\\one shop_app:/data/up/
		meshswarm cp shop_app:/data/up/one stopped
		cmp one stopped`)

	s.wantText(run(`sed -i 's,./conf:,C:\\\\conf:,' compose.yaml; ! meshswarm deploy shop`), `C:\conf`)
}
