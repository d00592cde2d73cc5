package house

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// room returns the room that a directory belongs to: the longest entry of rooms that contains it.
func room(dir string) string {
	best := ""
	for name := range rooms {
		if within(dir, name) && len(name) > len(best) {
			best = name
		}
	}
	return best
}

// rooms lists which rooms each room may import. This is the one-way order of ARCHITECTURE.md: cmd → agent → the others.
// The rooms in agent import each other only as listed, and none imports agent itself. Those of leaves are not repeated.
var rooms = parseRooms(`
# The command line.
cmd: agent/access agent/config agent/engine agent/parent agent/sandbox agent/secretenv cmd/compose cmd/internal
    cmd/internal/doctor cmd/internal/lab cmd/internal/local internal/ownapi raft/state
cmd/compose: agent/keyfile internal/cron raft/state
cmd/dashboard: internal/ownapi/allowlist internal/health internal/ownapi raft/state
cmd/internal: agent/access agent/program agent/specs cmd/compose cmd/dashboard internal/ownapi/allowlist internal/backup
    internal/cron internal/database internal/defaults internal/deploy internal/health internal/ownapi raft/state sched
    internal/stackvolume internal/rehearsal internal/enginegap secrets agent/keyfile internal/siteguard
cmd/internal/doctor: agent agent/access agent/config agent/engine agent/userns cmd/internal cmd/internal/local
    internal/hostdevices
    internal/ownapi/allowlist internal/health internal/ownapi raft/state
cmd/internal/lab: agent agent/config cmd/internal cmd/internal/local
cmd/internal/local: agent agent/config agent/engine agent/parent agent/program agent/userns cmd/internal
    internal/ownapi/allowlist internal/ownapi raft/state

# The agent, which connects everything below.
agent: agent/access agent/api agent/cfssl agent/config agent/csi agent/discovery agent/dispatch agent/docker
    agent/engine agent/handover agent/image agent/internal/control agent/internal/control/backups
    agent/internal/control/notify agent/internal/control/validate agent/internal/node/datadir
    agent/internal/node/dataplane agent/internal/node/facts agent/internal/node/host agent/internal/node/leave
    agent/internal/node/listen agent/internal/node/orphans agent/internal/tasklog agent/internal/volume
    agent/internal/volume/disk agent/internal/web/cert agent/internal/web/requestlog agent/manager agent/parent
    agent/program agent/rpc agent/sandbox agent/secretdriver agent/specs agent/stats agent/task internal/backup
    agent/internal/node/space internal/ownapi mesh mesh/relay netstack raft raft/state sched secrets
    internal/stackvolume
    agent/internal/volume/scratch internal/rehearsal internal/firewall agent/internal/migrate

# The control plane.
agent/access: internal/ownapi/allowlist internal/ownapi raft/state secrets
agent/api: agent/keyfile agent/access agent/handover agent/image agent/internal/control agent/internal/control/apierr
    agent/internal/control/scope internal/stackvolume
    agent/internal/control/validate agent/internal/node/listen agent/secretenv internal/health internal/ownapi
    agent/internal/control/logsearch agent/internal/node/space raft/state sched
    agent/internal/control/backups
agent/keyfile: agent/access secrets
agent/cfssl: raft/state secrets
agent/discovery: agent/rpc raft/state
agent/dispatch: agent/rpc internal/oversize raft/state sched/assign secrets internal/stackvolume
agent/internal/control: agent/access agent/internal/control/apierr agent/internal/control/validate
    agent/internal/control/scope
    agent/internal/web/cert agent/internal/web/dnszone internal/backup internal/cron internal/deploy internal/ownapi
    internal/defaults internal/oversize raft/state sched sched/volumeset internal/stackvolume internal/rehearsal
    agent/internal/control/backups internal/enginegap internal/siteguard
agent/internal/control/apierr:
agent/internal/control/scope: internal/checkout internal/ownapi raft/state sched
agent/internal/control/backups: agent/internal/control/apierr internal/backup raft/state secrets
    agent/internal/storewait
    internal/ownapi internal/rehearsal sched
agent/internal/control/logsearch: agent/internal/control agent/internal/control/apierr raft/state
agent/internal/control/notify: internal/ownapi/allowlist internal/health internal/ownapi raft/state
    agent/internal/storewait
agent/internal/control/validate: agent/internal/control/apierr agent/secretenv internal/cron internal/database
    raft/state sched sched/volumeset
agent/manager: agent/discovery agent/dispatch agent/internal/control agent/internal/web/cert agent/internal/web/dnszone
    agent/rpc mesh/relay raft raft/state sched sched/assign secrets internal/siteguard
agent/rpc: mesh/relay raft/state secrets
agent/secretdriver: raft/state
agent/specs: agent/internal/control/validate sched
agent/stats: agent/handover agent/internal/control agent/internal/node/listen internal/ownapi raft/state
    agent/internal/storewait
agent/internal/storewait: raft/state

# The node and its tasks.
agent/config: agent/engine agent/internal/node/datadir agent/internal/node/host agent/manager agent/parent agent/rpc
    agent/sandbox raft/state secrets
agent/docker: agent/image agent/internal/volume/seed agent/sandbox agent/secretenv agent/task internal/database
    internal/hostdevices
    agent/internal/tasklog raft/state internal/stackvolume
    agent/internal/volume/scratch internal/rehearsal internal/enginegap
agent/handover:
agent/image: internal/ownapi raft/state
agent/internal/binds:
agent/internal/migrate: agent/config agent/engine agent/internal/node/datadir agent/internal/tasklog agent/sandbox
    internal/checkout raft/state
agent/internal/journal: secrets
agent/internal/logstore:
agent/internal/tasklog: raft/state
agent/internal/node/ctxhttp:
agent/internal/node/datadir: agent/internal/journal raft raft/state secrets
agent/internal/node/dataplane: agent/config agent/docker agent/handover agent/internal/node/datadir internal/firewall
    agent/internal/node/host agent/internal/web agent/manager agent/sandbox internal/ownapi mesh mesh/relay netstack
    raft/state sched/assign secrets
agent/internal/node/facts: agent/config agent/dispatch agent/internal/node/host internal/ownapi raft/state
agent/internal/node/fdpass:
agent/internal/node/helpersock:
agent/internal/node/host: raft/state
agent/internal/node/leave: agent/config agent/internal/control agent/internal/node/dataplane agent/manager raft/state
agent/internal/node/listen: agent/handover
agent/internal/node/meshport:
agent/internal/node/orphans: agent/dispatch agent/docker agent/task raft/state
agent/internal/node/owners:
agent/internal/node/space: agent/internal/node/datadir internal/ownapi
agent/internal/node/usage:
agent/parent: agent/handover agent/sandbox
agent/program:
agent/sandbox:
agent/secretenv:
agent/task: agent/internal/journal internal/ownapi/allowlist raft/state

# Volumes.
agent/csi: agent/task raft/state
agent/internal/volume: agent/docker agent/internal/volume/disk agent/task internal/database raft/state
agent/internal/volume/disk: agent/docker agent/engine agent/internal/control/apierr agent/internal/volume/seed
    internal/ownapi raft/state internal/stackvolume
agent/internal/volume/lease:
agent/internal/volume/scratch: internal/database internal/ownapi internal/rehearsal
agent/internal/volume/seed:

# Sites.
agent/internal/web: internal/ownapi raft/state
agent/internal/web/cert: agent/internal/node/datadir agent/internal/web/dnszone agent/rpc raft/state secrets
agent/internal/web/dnszone: agent/internal/storewait raft/state
agent/internal/web/requestlog:

# The built-in engine.
agent/engine: agent/engine/images agent/sandbox agent/secretenv internal/firewall internal/vnet netstack/packet
    raft/state
    internal/hostdevices
agent/engine/images:
agent/userns:

# Below the agent.
internal/backup: secrets
internal/checkout:
internal/cron: raft/state
internal/database:
internal/defaults: raft/state
internal/deploy: internal/checkout internal/database internal/ownapi raft/state internal/siteguard
internal/devices:
internal/egresslist:
internal/feature:
internal/firewall:
internal/health: internal/ownapi/allowlist internal/cron internal/ownapi raft/state
internal/hostdevices:
internal/house: raft/state
internal/jsonbody:
internal/lib:
internal/logs:
internal/oversize: raft/state
internal/ownapi: raft/state
internal/ownapi/allowlist: internal/ownapi raft/state
internal/enginegap: raft/state
internal/portrange:
internal/reason:
internal/rehearsal: internal/backup internal/checkout internal/database internal/ownapi raft/state secrets
internal/runner:
internal/siteguard: raft/state
internal/snapshot:
internal/stackimage:
internal/stackvolume: raft/state
internal/vnet: netstack/packet
mesh: mesh/relay
mesh/relay:
netstack: internal/firewall internal/vnet netstack/dns netstack/internal/backlog netstack/internal/congestion
    netstack/packet
netstack/dns:
netstack/internal/backlog:
netstack/internal/congestion:
netstack/packet:
raft: raft/state
raft/state: internal/database
sched: internal/ownapi/allowlist internal/cron internal/oversize raft/state sched/assign sched/internal/placement
    sched/volumeset internal/enginegap internal/siteguard
sched/assign: raft/state internal/stackvolume
sched/internal/placement: raft/state
sched/volumeset: internal/database internal/defaults raft/state
secrets:
secrets/durable:

# Tests, examples and separate modules.
agent/internal/swarmtest: internal/backup internal/defaults internal/rehearsal internal/stackvolume
    agent agent/api agent/config agent/discovery agent/dispatch agent/internal/control
    agent/internal/control/backups agent/internal/node/datadir agent/internal/node/dataplane agent/internal/node/facts
    agent/internal/node/leave agent/internal/volume agent/internal/volume/disk agent/manager agent/rpc agent/stats
    agent/task internal/health internal/ownapi raft raft/state secrets
dist:
examples:
integration:
integration/bench: mesh netstack
integration/evil: agent/dispatch agent/rpc raft/state secrets
`)

// leaves are small rooms that import no other. The value is the directory whose rooms may import them, empty for all.
var leaves = map[string]string{
	"agent/internal/binds":           "agent",
	"agent/internal/logstore":        "agent",
	"agent/internal/node/ctxhttp":    "agent",
	"agent/internal/node/fdpass":     "agent",
	"agent/internal/node/helpersock": "agent",
	"agent/internal/node/meshport":   "agent",
	"agent/internal/node/owners":     "agent",
	"agent/internal/node/usage":      "agent",
	"agent/internal/volume/lease":    "agent",
	"agent/userns":                   "agent",
	"internal/checkout":              "",
	"internal/devices":               "",
	"internal/egresslist":            "",
	"internal/feature":               "",
	"internal/jsonbody":              "",
	"internal/lib":                   "",
	"internal/logs":                  "",
	"internal/portrange":             "",
	"internal/reason":                "",
	"internal/snapshot":              "",
	"internal/stackimage":            "",
	"secrets/durable":                "",
}

func mayImport(from, to string) bool {
	above, leaf := leaves[to]
	return from == to || slices.Contains(rooms[from], to) || (leaf && strings.HasPrefix(from, above))
}

func parseRooms(table string) map[string][]string {
	rooms := map[string][]string{}
	name := ""
	for line := range strings.Lines(table) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		if before, after, found := strings.Cut(line, ":"); found {
			name, line = before, after
			rooms[name] = nil
		}
		rooms[name] = append(rooms[name], strings.Fields(line)...)
	}
	delete(rooms, "")
	return rooms
}

// integrationTest reports whether the file is an integration test or a part of their lab.
func (s source) integrationTest() bool {
	return (s.test() && room(s.dir()) == "integration") || within(s.dir(), lab)
}

// TestImportOrder: a room imports only the rooms that are listed for it. Only tests may use the in-memory doubles
// ("…test" packages) of other rooms; integration tests may use everything.
func TestImportOrder(t *testing.T) {
	for _, s := range sources(t) {
		from := room(s.dir())
		if from == "" {
			t.Errorf("%s belongs to no room: put its directory into rooms and ARCHITECTURE.md", s.path)
			continue
		}
		if s.integrationTest() {
			continue
		}
		for _, imported := range s.imports() {
			rel, ours := strings.CutPrefix(imported, module+"/")
			if !ours {
				continue
			}
			if strings.HasSuffix(rel, "test") {
				if !s.forTests() {
					t.Errorf("%s imports the test double %s", s.path, rel)
				}
				continue
			}
			if !mayImport(from, room(rel)) {
				t.Errorf("%s imports %s: room %s may import %v", s.path, rel, from, rooms[from])
			}
		}
	}
}

// TestRoomsGoOneWay: the table itself allows no import against the order of ARCHITECTURE.md.
func TestRoomsGoOneWay(t *testing.T) {
	against := map[string][]string{
		"agent":    {"cmd"},
		"internal": {"cmd", "agent", "sched"},
		"mesh":     {"cmd", "agent"},
		"netstack": {"cmd", "agent"},
		"raft":     {"cmd", "agent", "sched"},
		"sched":    {"cmd", "agent"},
		"secrets":  {"cmd", "agent"},
	}
	for from, imports := range rooms {
		top, _, _ := strings.Cut(from, "/")
		for _, to := range imports {
			if slices.ContainsFunc(against[top], func(above string) bool { return within(to, above) }) {
				t.Errorf("room %s may import %s, which is above it: move what both need further down", from, to)
			}
		}
	}
}

// forbidden lists modules that only some rooms may import. Of WireGuard, netstack may only use the device interface
// that it shares with mesh. The last two would pull the whole engine into the program.
var forbidden = []struct {
	what  *regexp.Regexp
	rooms []string
}{
	{regexp.MustCompile(`^github\.com/hashicorp/raft(-.*)?(/|$)`), []string{"raft"}},
	{regexp.MustCompile(`^gvisor\.dev/`), []string{"netstack", "netstack/internal/backlog",
		"netstack/internal/congestion", "netstack/packet", "internal/vnet", "agent/engine"}},
	{regexp.MustCompile(`^golang\.zx2c4\.com/wireguard/tun$`), []string{"mesh", "netstack"}},
	{regexp.MustCompile(`^golang\.zx2c4\.com/wireguard(/([^t]|t[^u]).*)?$`), []string{"mesh"}},
	{regexp.MustCompile(`^github\.com/docker/docker/api/server$`), nil},
	{regexp.MustCompile(`^github\.com/docker/docker/(libnetwork|daemon)(/|$)`), nil},
}

func TestForbiddenImports(t *testing.T) {
	for _, s := range sources(t) {
		in := room(s.dir())
		if s.integrationTest() {
			continue
		}
		for _, imported := range s.imports() {
			if !permitted(in, imported) {
				t.Errorf("%s imports %s, which room %s must not", s.path, imported, in)
			}
		}
	}
}

func permitted(room, imported string) bool {
	for _, f := range forbidden {
		if f.what.MatchString(imported) && !slices.Contains(f.rooms, room) {
			return false
		}
	}
	return true
}
