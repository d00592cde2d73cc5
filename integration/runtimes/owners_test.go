package runtimes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// ownerProbes run the cases of testdata/owners.sh. With emulated users, their flags give the files to a user whom one
// of the programs would refuse.
var ownerProbes = []probe{
	{name: "supervisord with nginx and cron", want: "job of www-data",
		run: run("-v VOLUME:/var/www/html {daemons} supervisord")},
	{name: "sshd and git", want: "pushed", run: run("-e USER=git -v VOLUME:/data {daemons} gitea")},
	{name: "sshd and git with root's files", want: "pushed", run: run("--label meshswarm.owner=0 {daemons} gitea")},
	{name: "sftp", want: "uploaded", run: run("-e PUID=1000 {daemons} sftp")},
	{name: "the task after a crash", want: "files-of-0; files-of-0", run: crashOnce},
	{name: "sudo", want: "0; 33", run: run("--user git --hostname localhost {daemons} sudo")},
	{name: "sshd by sudo", want: "uploaded", run: run("--user git --hostname localhost {daemons} sudo-sftp")},
	{name: "logrotate", want: "rotated", run: run("-v VOLUME:/var/www/html {daemons} logrotate")},
	{name: "setfacl", want: "640", run: run("-v VOLUME:/data {daemons} setfacl")},
	{name: "start-stop-daemon", want: "stopped; runs", run: run("--init -e PUID=1000 {daemons} start-stop-daemon")},
	{name: "PostgreSQL without a hint", want: "postgres; Peer authentication failed", run: run("{daemons} postgres")},
	{name: "a program that needs gVisor", want: "git", run: followWarning, only: emulated},
	{name: "Nextcloud's cron", want: "33 33", early: true,
		run: nextMinute("-v VOLUME:/var/www/html {daemons} nextcloud")},
	{name: "linuxserver's layout", want: "0; 1000", early: true, run: nextMinute("-e PUID=1000 {daemons} linuxserver")},
}

// TestSeveralOwners runs programs that need files of different owners in one container.
func TestSeveralOwners(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Long(t)
	lab.AsRoot(t, "compare nodes of several accounts")
	compare(t, daemonsImage(t), []string{string(docker), string(ranged), string(emulated)}, ownerProbes)
}

// nextMinute is like run, for containers that wait for BusyBox's crond. All of them wait at once.
func nextMinute(line string) func(*testing.T, node) string {
	return func(t *testing.T, n node) string {
		c := n.start(t, "--detach "+n.fill(t, line))
		c.result()
		t.Parallel()
		return n.begin(t, "logs --follow "+c.container).result()
	}
}

// crashOnce kills a service's task when that has written a line, and returns the lines of it and its successor.
func crashOnce(t *testing.T, n node) string {
	name := newName()
	n.Do(t, "service", "create", "--detach", "--stop-grace-period", "0s", "--restart-delay", "1ms", "--name", name,
		named("daemons"), "crash")
	t.Cleanup(func() { n.Do(t, "service", "rm", name) })
	lines := func(count int) (all []string) {
		lab.Eventually(t, patience, "a login", func() error {
			out, err := n.Run("-H", n.Host, "service", "logs", "--raw", name)
			all = strings.Fields(out)
			if err != nil || len(all) < count {
				return fmt.Errorf("output %q: %w", out, lab.ErrOr(err))
			}
			return nil
		})
		return all
	}
	lines(1)
	n.docker(t, "kill", n.docker(t, "ps", "--quiet", "--filter", "label=com.docker.swarm.service.name="+name))
	return strings.Join(lines(2), "; ")
}

// followWarning does what `status` says about a running task, and returns the output of the next one.
func followWarning(t *testing.T, n node) (out string) {
	name := newName()
	n.Do(t, "service", "create", "--detach", "--stop-grace-period", "0s", "--name", name, named("daemons"), "at")
	t.Cleanup(func() { n.Do(t, "service", "rm", name) })
	const label = "meshswarm.runtime=gvisor"
	status := func() string {
		out, _ := n.Run("-H", n.Host, "status") // it fails if there is a problem
		return strings.Join(strings.Fields(out), " ")
	}
	lab.Eventually(t, patience, "the warning", func() error {
		if out := status(); !strings.Contains(out, "runs, but has problems: atd") || !strings.Contains(out, label) {
			return fmt.Errorf("status: %s", out)
		}
		return nil
	})
	if out := n.Do(t, "service", "logs", "--raw", name); strings.Contains(out, "git") {
		t.Errorf("the job has run, so the warning is wrong: %s", out)
	}
	n.Do(t, "service", "update", "--detach", "--label-add", label, name)
	lab.Eventually(t, patience, "the job's output, without a warning", func() error {
		out = n.Do(t, "service", "logs", "--raw", name)
		if now := status(); !strings.Contains(out, "git") || strings.Contains(now, "atd needs") {
			return fmt.Errorf("output %q; status: %s", out, now)
		}
		return nil
	})
	return strings.TrimSpace(out[strings.LastIndex(out, "git"):])
}

// daemonsImage returns an archive with the image for testdata/owners.sh.
func daemonsImage(t *testing.T) string {
	t.Helper()
	path, err := (&images.Builder{Dir: "bin/images"}).File(images.Daemons)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	var passwd, group, shadow string
	users := map[string]int{"root": 0, "daemon": 1, "www-data": 33, "sshd": 100, "postgres": 999, "git": 1000}
	for name, id := range users {
		passwd += fmt.Sprintf("%s:x:%d:%[2]d::/data:/bin/sh\n", name, id)
		group += fmt.Sprintf("%s:x:%d:\n", name, id)
		shadow += name + ":*:::::::\n"
	}
	const permit = "auth required pam_permit.so\naccount required pam_permit.so\nsession required pam_permit.so\n"
	own := tarOf(t,
		file{name: "app", content: contentOf(t, "integration/runtimes/testdata/owners.sh"), mode: 0o755},
		file{name: "etc/passwd", content: passwd, mode: 0o644},
		file{name: "etc/group", content: group, mode: 0o644},
		file{name: "etc/shadow", content: shadow, mode: 0o600},
		file{name: "etc/sudoers", content: "git ALL=(ALL) NOPASSWD: ALL\n", mode: 0o440},
		file{name: "etc/pam.d/other", content: permit, mode: 0o644},
		file{name: "etc/cron.d/", mode: 0o755},
		file{name: "bin/id", link: "busybox"},
		file{name: "data/", mode: 0o755},
		file{name: "tmp/", mode: 0o1777},
		file{name: "var/run", link: "/run"},
		file{name: "var/spool/cron/crontabs/", mode: 0o755},
		file{name: "var/www/html/", mode: 0o755, owner: 33},
	)
	return save(t, image{"daemons", [][]byte{[]byte(contentOf(t, path)), own}, container.Config{
		Entrypoint: []string{"/app"}, Env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"},
	}})
}
