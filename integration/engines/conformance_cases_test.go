package engines

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/state"
)

// owners is a command that prints the owner, group and mode of files.
const owners = "stat -c %u:%g:%a "

// containerMarks is a script that looks for the file by which programs know that they run in a container, of which
// Podman has its own, and for /proc in /etc/mtab.
const containerMarks = "test -f /.dockerenv -o -f /run/.containerenv && echo container; " +
	"grep ' /proc ' /etc/mtab | cut -d ' ' -f 2"

// conformanceCases are the expectations of TestConformance. They are the same for all engines.
var conformanceCases = []conformanceCase{
	{
		name: "mounts/volume starts with the image's files",
		service: `
			user: www-data
			volumes: ["data:/owned"]`,
		rest:  "volumes: {data: }",
		check: prints(owners+"/owned /owned/plain; touch /owned/new; ls /owned", "33:33:750 33:33:640 new plain"),
	}, {
		name: "mounts/nocopy",
		service: `
			volumes: [{type: volume, source: data, target: /www, volume: {nocopy: true}}]`,
		rest:  "volumes: {data: }",
		check: prints("ls -A /www; "+owners+"/www", "0:0:755"),
	}, {
		name: "mounts/empty project directories",
		service: `
			user: "1000:1001"
			volumes:
			  - {type: bind, source: ./uploads, target: /www, x-mount: volume}
			  - {type: bind, source: ./cache, target: /not/in/image, x-mount: volume}`,
		files: map[string]string{"uploads/": "", "cache/": ""},
		check: func(t *testing.T, p *project) {
			const script, want = "ls -A /www; " + owners + "/www /not/in/image", "1000:1001:777 1000:1001:777"
			p.expect(t, script, want)
			p.lab.On(t, 1, "service", "update", "--force", p.app)
			p.expect(t, script+"; touch /www/new /not/in/image/new; chmod 700 /www", want)
			p.lab.On(t, 1, "service", "update", "--force", p.app) // a database refuses a directory that is open
			p.expect(t, script, "new 1000:1001:700 1000:1001:777")
		},
	}, {
		name: "mounts/project directory of a named user",
		service: `
			user: postgres
			volumes: [{type: bind, source: ./uploads, target: /owned, x-mount: volume}]`,
		files: map[string]string{"uploads/": ""},
		check: prints("ls -A /owned; "+owners+"/owned; touch /owned/new", "70:70:777"),
	}, {
		name: "mounts/project directory at a link",
		service: `
			user: "1000:1001"
			volumes: [{type: bind, source: ./uploads, target: /link, x-mount: volume}]`,
		check: prints("ls -A /www; stat -c %a /www; touch /link/new; ls /www", "777 new"),
	}, {
		name: "mounts/project directory inside another",
		service: `
			user: "1000:1001"
			volumes:
			  - {type: bind, source: ./data, target: /d, x-mount: volume}
			  - {type: bind, source: ./data/uploads, target: /u, x-mount: volume}`,
		check: prints("echo shared >/u/file; cat /d/uploads/file; touch /d/new; "+owners+"/u /d",
			"shared 1000:1001:777 1000:1001:777"),
	}, {
		name: "mounts/project directory inside a read-only one",
		service: `
			user: "1000:1001"
			read_only: true
			volumes:
			  - {type: bind, source: ./data, target: /d, read_only: true, x-mount: volume}
			  - {type: bind, source: ./data/uploads, target: /u, x-mount: volume}`,
		check: prints("echo shared >/u/file; cat /d/uploads/file; "+owners+"/u; stat -c %a /d",
			"shared 1000:1001:777 777"), // Podman 5.4 gives /d to root
	}, {
		name: "mounts/project directory added inside another",
		service: `
			user: "1000:1001"
			volumes:
			  - {type: bind, source: ./data, target: /d, x-mount: volume}`,
		check: checkAddedDirectory,
	}, {
		name: "mounts/project files through a deploy and a rollback",
		service: `
			user: "1000:1000"
			volumes:
			  - {type: bind, source: ./conf, target: /www, x-mount: send}
			  - {type: bind, source: ./data, target: /www/data, x-mount: volume}
			  - {type: bind, source: ./app.log, target: /log, x-mount: copy}`,
		files: map[string]string{"app.log": "sent\n", "conf/empty": "", "conf/bin/.env": "SECRET=key",
			"conf/bin/large": strings.Repeat(".", 1<<20), "conf/bin/run": fmt.Sprintf(projectScript, 0)},
		check: checkProjectFiles,
	}, {
		name: "mounts/seeded directory",
		service: `
			user: "1000:1001"
			volumes: [{type: bind, source: ./site, target: /www, x-mount: copy}]`,
		files: map[string]string{"site/sub/page": "hello"},
		check: prints("ls /www; cat /www/sub/page; echo; "+owners+"/www /www/sub/page",
			"sub hello 1000:1001:777 1000:1001:755"),
	}, {
		name: "mounts/read-only root with a tmpfs and secrets",
		service: `
			user: "1000:1001"
			read_only: true
			tmpfs: ["/scratch:mode=1777,size=1m"]
			volumes: ["data:/owned:ro"]
			secrets: [{source: key, uid: "1000", gid: "1001", mode: 0400}]
			configs: [{source: key, target: /etc/app.conf}]`,
		rest:  "volumes: {data: }\nsecrets: {key: {file: ./key}}\nconfigs: {key: {file: ./key}}",
		files: map[string]string{"key": "sesame\n"},
		check: prints("cat /run/secrets/key /etc/app.conf; "+owners+"/run/secrets/key /scratch; "+
			"touch /scratch/file; touch /var/file 2>/dev/null || echo read-only; stat -f -c %T /scratch",
			"sesame sesame 1000:1001:400 0:0:1777 read-only tmpfs"),
	}, {
		name:  "files/marks of a container",
		check: prints(containerMarks, "container /proc"),
	}, {
		name: "files/marks of a container with a read-only root",
		service: `
			user: "1000:1001"
			read_only: true`,
		check: prints(containerMarks, "container /proc"),
	}, {
		name: "files/host name beside a volume",
		service: `
			volumes: ["data:/owned"]`,
		rest: "volumes: {data: }",
		check: func(t *testing.T, p *project) {
			name := p.run(t, "hostname")
			p.lab.On(t, 1, "service", "update", "--force", p.app)
			p.expect(t, "hostname; cat /etc/hostname; grep -cw "+name+" /etc/hosts", name+" "+name+" 1")
		},
	},

	{
		name: "health/arguments with spaces",
		service: `
			healthcheck: {test: [CMD, touch, "/tmp/two  words", '/tmp/"quoted"'], interval: 1s}`,
		check: prints(`ls /tmp | tr ' ' _`, `"quoted" two__words`),
	}, {
		name: "health/image's check at the service's interval", image: "checked",
		service: `
			healthcheck: {interval: 1s}`,
		check: prints("ls /tmp", "checks"),
	}, {
		name: "health/disabled", image: "checked",
		service: `
			healthcheck: {disable: true}`,
		check: prints("ls /tmp", ""),
	}, {
		name: "health/start interval",
		service: `
			healthcheck:
			  test: echo >>/tmp/checks; test $$(wc -l </tmp/checks) -ge 4
			  interval: 1h
			  start_period: 1h
			  start_interval: 1s`,
		lacking: state.MissingStartInterval.Entry(), refusedAt: "start_interval",
		check: prints("sleep 3; wc -l </tmp/checks", "4"),
	}, {
		name: "health/one check for each interval",
		service: `
			healthcheck: {test: "cut -d' ' -f1 /proc/uptime >>/tmp/checks", interval: 2s}`,
		check: checkIntervals,
	}, {
		name: "health/retries",
		service: `
			healthcheck: {test: "test ! -e /tmp/ill || { echo x >>/tmp/ill; echo try $$(wc -l </tmp/ill); false; }",
			  interval: 3s, retries: 2}`,
		check: func(t *testing.T, p *project) {
			p.run(t, ": >/tmp/ill")
			endsWith("unhealthy container: the health check exited with 1: try ")(t, p)
		},
	}, {
		name: "health/timeout",
		service: `
			healthcheck: {test: "test ! -e /tmp/ill || sleep 1000", interval: 1s, timeout: 5s, retries: 2}`,
		check: func(t *testing.T, p *project) {
			p.run(t, ": >/tmp/ill")
			endsWith("exceeded timeout")(t, p)
		},
	},

	{
		name: "logs/of a task that has failed", fails: true,
		service: `
			command: [sh, -c, "echo to stdout; echo to stderr >&2; exit 3"]`,
		check: func(t *testing.T, p *project) {
			endsWith("non-zero exit (3)")(t, p)
			p.await(t, "to stdout\n", "logs", p.app)
			p.await(t, "to stderr\n", "logs", p.app)
		},
	}, {
		name: "logs/json-file with Docker's options",
		service: `
			logging: {driver: json-file, options: {max-size: 1m, max-file: "2"}}
			command: [sh, -c, "echo logged; exec sleep 1000000"]`,
		check: func(t *testing.T, p *project) { p.await(t, "logged\n", "logs", p.app) },
	}, {
		name: "logs/many lines and a long one",
		service: `
			command: [sh, -c, "seq 2000; printf %040000d 7; echo; exec sleep 1000000"]`,
		check: func(t *testing.T, p *project) {
			var want strings.Builder
			for i := range 2000 {
				fmt.Fprintln(&want, i+1)
			}
			fmt.Fprintf(&want, "%040000d\n", 7)
			p.await(t, want.String(), "service", "logs", "--raw", p.app)
		},
	},

	{
		name: "limits/memory", fails: true,
		service: `
			mem_limit: 32m
			memswap_limit: 32m
			command: [dd, if=/dev/zero, of=/dev/null, bs=300M, count=1]`,
		lacking: state.NoLimit(state.LimitMemory), refusedAt: "mem_limit",
		check: endsWith("non-zero exit (137)"),
	}, {
		name: "limits/processor",
		service: `
			cpus: 0.5`,
		lacking: state.NoLimit(state.LimitCPU), refusedAt: "cpus",
		check: prints("cd /sys/fs/cgroup; cat cpu.max 2>/dev/null || cat cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us",
			"50000 100000"),
	}, {
		name: "limits/processes",
		service: `
			pids_limit: 30
			command: [sh, -c, "(for i in $$(seq 40); do sleep 5 & done; echo unlimited) 2>&1; exec sleep 1000000"]`,
		lacking: state.NoLimit(state.LimitPids), refusedAt: "pids_limit",
		check: func(t *testing.T, p *project) { p.await(t, "can't fork", "logs", p.app) },
	}, {
		name: "limits/ulimits",
		service: `
			ulimits: {nofile: {soft: 300, hard: 400}}`,
		lacking: state.NoLimit(state.LimitUlimits), warnedAt: "ulimits",
		check: prints(openFiles, "300 400"),
	}, {
		name:  "limits/open files by default",
		check: checkOpenFiles,
	},

	{
		name:  "OOM score/by default",
		check: hasOOMScore(oomscore.Own().Container()),
	}, {
		name:  "OOM score/in a stack that can sleep",
		rest:  "x-sleep: 1h",
		check: hasOOMScore(oomscore.First),
	}, {
		name: "OOM score/the user's own",
		service: `
			oom_score_adj: 700`,
		rest:  "x-sleep: 1h",
		check: hasOOMScore(700),
	},

	{
		name: "devices/under another name",
		service: `
			user: "1000"
			read_only: true
			devices: ["/dev/zero:/dev/ttyACM0"]`,
		notInGVisor: true, refusedAt: "devices:",
		check: prints("echo >/dev/ttyACM0 && stat -c %t:%T /dev/ttyACM0", "1:5"),
	}, {
		name: "devices/in a new directory",
		service: `
			user: "1000"
			read_only: true
			devices: ["/dev/full:/dev/dri/renderD128"]`,
		notInGVisor: true, refusedAt: "devices:",
		check: prints("stat -c %t:%T /dev/dri/*", "1:7"),
	}, {
		name: "devices/shared memory for ipc host",
		service: `
			user: "1000"
			ipc: host`,
		check: prints("head -c 70000000 /dev/zero >/dev/shm/batch && stat -c %s /dev/shm/batch", "70000000"),
	},

	{name: "images/copied to the engine", image: "theirs", check: checkCopy},
	{name: "images/copied from the engine", image: "ours", onPeer: true, check: checkCopy},
}

const (
	// openFiles prints the soft and the hard limit of the task's program.
	openFiles = `awk '/open files/ { print $4, $5 }' /proc/1/limits`
	// projectScript is a file of a project, for its version. It writes to two mounts, and cannot write to the third.
	projectScript = `#!/bin/sh
cd /www; . bin/.env; echo %d | tee -a /log >>data/log; touch x 2>/dev/null
echo * $SECRET $(cat data/log /log)`
)

// checkCopy checks what a copy of an image has to keep: the owners of its files, and its health check.
var checkCopy = prints(owners+"/owned/*; ls /tmp/checked", "33:33:640 /tmp/checked")

func checkProjectFiles(t *testing.T, p *project) {
	check := func(log string) {
		t.Helper()
		p.expect(t, "/www/bin/run", "bin data empty key "+log+" sent "+log)
	}
	check("0")
	p.writeFile(t, "conf/bin/run", fmt.Sprintf(projectScript, 1))
	p.deploy(t, "--wait")
	check("0 1")
	p.lab.On(t, 1, "stack", "rollback", p.stack)
	check("0 1 0")
}

// checkAddedDirectory mounts a directory that an existing volume may have. An engine without subpaths has to refuse
// that, with a remedy that works.
func checkAddedDirectory(t *testing.T, p *project) {
	p.yml = strings.TrimSpace(p.yml) + "\n      - {type: bind, source: ./data/uploads, target: /u, x-mount: volume}\n"
	p.writeFile(t, "compose.yaml", p.yml)
	if slices.Contains(p.reported, state.MissingSubpath.Entry()) {
		_, remedy, _ := strings.Cut(p.checkRefused(t, "./data/uploads"), "`meshswarm ")
		remedy, _, _ = strings.Cut(remedy, "`")
		p.lab.On(t, 1, strings.Fields(remedy)...)
	}
	p.deploy(t, "--wait")
	p.expect(t, "echo shared >/u/file; cat /d/uploads/file", "shared")
}

// checkIntervals checks that the checks are at least their interval apart. A busy machine only adds to that.
func checkIntervals(t *testing.T, p *project) {
	const interval, settling, count = 2.0, 2, 8
	var times []string
	lab.Eventually(t, 2*time.Minute, "health checks", func() error {
		times = strings.Fields(p.run(t, "sleep 2; cat /tmp/checks"))
		if len(times) < count {
			return fmt.Errorf("only at %v", times)
		}
		return nil
	})
	for i := settling + 1; i < len(times); i++ {
		last, _ := strconv.ParseFloat(times[i-1], 64)
		next, _ := strconv.ParseFloat(times[i], 64)
		if next-last < 0.9*interval {
			t.Fatalf("the checks ran at %v, with an interval of %v s", times, interval)
		}
	}
}

// checkOpenFiles checks that a task may open as many files as its hard limit allows, up to about a million.
func checkOpenFiles(t *testing.T, p *project) {
	var soft, hard int
	if _, err := fmt.Sscan(p.run(t, openFiles), &soft, &hard); err != nil || soft < min(hard, 1<<20) {
		t.Errorf("the task may open %d files, with a hard limit of %d (%v)", soft, hard, err)
	}
}
