package project

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// deploy is one deploy of the stack s to a swarm with two nodes.
type deploy struct {
	// files are in the checkout: NAME, NAME=CONTENT, NAME* (executable), NAME! (private), NAME/ or NAME->TARGET.
	files    string
	dir      string // an existing checkout, in place of files
	services string
	declares string // a named volume
	// has are paths of node1, with a / at the end if they are empty directories. $DIR is the checkout.
	has          string
	blocked      string // a device that node1 has, and may not open
	onNode2      string // a volume
	volumes      string // that the swarm has without a label
	labelled     string // a path that has a volume with the label
	onNode, down bool
	deployer     bool
	// running is what the running tasks see, if there are any.
	running TaskFiles
	// updated is when the deployed services were last updated.
	updated time.Time
	// today is a stack with today's defaults.
	today bool
	// of04 leaves the services as 0.4 has stored them: without habits, and with plain archives.
	of04 bool
	// paths is the stack's record, to which the deploy adds. Without it, the deploy has to infer the earlier decisions.
	paths map[string]state.PathRecord
	// changed are the files that tasks have changed, as VOLUME/NAME.
	changed string
	system  string
	lacks   []state.Obstacle          // on all nodes, for all new tasks
	lacked  bool                      // and for the deployed ones
	reports []swarm.PluginDescription // all nodes, in their descriptions
}

func writeCheckout(t *testing.T, files string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "shop")
	for _, f := range append(strings.Fields(files), "./") {
		name, content, _ := strings.Cut(f, "=")
		name, link, _ := strings.Cut(name, "->")
		name, executable := strings.CutSuffix(name, "*")
		name, private := strings.CutSuffix(name, "!")
		file, mode := filepath.Join(dir, name), map[bool]os.FileMode{true: 0o775, false: 0o664}[executable]
		if private {
			mode &= 0o700
		}
		err := os.MkdirAll(filepath.Dir(dir+"/"+name), 0o755)
		content = strings.NewReplacer("_", " ", `\0`, "\x00", `\n`, "\n",
			"LARGE", strings.Repeat("x", 1<<20)).Replace(content)
		if link != "" {
			err = errors.Join(err, os.Symlink(link, file))
		} else if !strings.HasSuffix(name, "/") {
			err = errors.Join(err, os.WriteFile(file, []byte(content), mode), os.Chmod(file, mode))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func (d deploy) swarm(p *compose.Project, deployed *compose.Stack) *Swarm {
	s := &Swarm{TodaysDefaults: d.today, GetsDevices: d.today, Archives: &site{}, ForDeployer: d.deployer,
		Deployed: map[string]swarm.ServiceSpec{}, Volumes: map[string]string{}}
	for _, one := range cmp.Or(deployed, &compose.Stack{}).Services {
		s.Deployed[one.Spec.Name] = one.Spec
	}
	s.Level, s.Paths = state.Level, d.paths
	s.updated = map[string]time.Time{"s_a": d.updated}
	if d.running != nil {
		s.OpenTask = func(string) (TaskFiles, error) { return d.running, nil }
	}
	s.volumeHolders = map[string][]string{d.onNode2: {"node2"}}
	for name := range strings.FieldsSeq(d.volumes) {
		s.Volumes[name] = ""
	}
	if d.labelled != "" {
		s.Volumes["s_"+slug(d.labelled)] = d.labelled
	}
	for i := 1; i <= 2; i++ {
		var n Node
		n.Paths, n.Socket = map[string]state.PathInfo{}, "/run/user/7/m/m.sock"
		n.Description.Hostname = fmt.Sprint("node", i)
		n.Description.Engine.Plugins = d.reports
		for _, path := range s.question(p).Paths {
			n.Paths[path] = state.PathInfo{Creatable: strings.HasPrefix(path, p.Dir)}
		}
		for path := range strings.FieldsSeq(strings.ReplaceAll(d.has, "$DIR", p.Dir)) {
			if path, empty := strings.CutSuffix(path, "/"); i == 1 {
				n.Paths[path] = state.PathInfo{Exists: true, Empty: empty}
			}
		}
		n.Devices = map[string]string{}
		for _, entry := range s.question(p).Devices {
			n.Devices[entry] = "it lacks that"
			if i == 1 && slices.Contains(strings.Fields(d.has), entry) {
				n.Devices[entry] = ""
			}
			if i == 1 && d.blocked == entry {
				n.Devices[entry], n.BlockedDevices = "join the group dialout", []string{entry}
			}
		}
		n.ChangedFiles = map[string]map[string]string{}
		for file := range strings.FieldsSeq(d.changed) {
			volume, name, _ := strings.Cut(file, "/")
			if n.ChangedFiles[volume] == nil {
				n.ChangedFiles[volume] = map[string]string{}
			}
			n.ChangedFiles[volume][name] = ""
		}
		for range p.Services {
			n.Tasks = append(n.Tasks, d.lacks, map[bool][]state.Obstacle{true: d.lacks}[d.lacked])
		}
		if d.down && i == 2 {
			n.NodeFindings, n.Silent = state.NodeFindings{}, errors.New("it is down")
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

// run returns the stack, and a text with its mounts, the notes and the errors.
func (d deploy) run(t *testing.T, deployed *compose.Stack) (*compose.Stack, string) {
	t.Helper()
	dir := d.dir
	if dir == "" {
		dir = writeCheckout(t, d.files)
	}
	t.Setenv("HOME", filepath.Dir(dir))
	text := "services:\n  " + strings.ReplaceAll(d.services, "; ", "\n  ") + "\nvolumes: {" +
		cmp.Or(d.declares, "named") + ": }\n"
	if err := os.WriteFile(filepath.Join(dir, "c.yml"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	var report Report
	var refused error
	stack, err := compose.Load(t.Context(), compose.Source{
		Files: []string{filepath.Join(dir, "c.yml")}, Stack: "s", Rules: validate.Rules{},
		Machine: compose.Machine{Remote: !d.onNode, System: d.system, Home: filepath.Dir(dir)},
		Adapt:   func(p *compose.Project) { report, refused = Adapt(p, d.swarm(p, deployed)) },
	})
	lines := report.Notes
	for _, f := range report.Files {
		report.Warnings = append(report.Warnings, f.Warnings...)
		refused = errors.Join(refused, f.Refusal)
	}
	for _, warning := range report.Warnings {
		lines = append(lines, "warning: "+warning)
	}
	for _, c := range report.Conversions {
		lines = append(lines, c.Path+": "+c.Text)
	}
	if err = errors.Join(err, refused); err != nil {
		lines = append(lines, "error: "+err.Error())
	} else {
		lines = append(lines, describe(t, stack)...)
		if d.paths != nil && !d.of04 {
			maps.Copy(d.paths, report.Paths)
		}
		wasOf04 := deployed != nil && !state.HabitPeers.In(deployed.Services[0].Spec.Labels)
		for _, s := range stack.Services {
			if d.of04 {
				makePlain(s.Spec.TaskTemplate.ContainerSpec)
			} else if !wasOf04 {
				s.Spec.Labels[state.LabelHabits] = string(state.HabitPeers)
			}
		}
	}
	return stack, strings.NewReplacer(dir+"/c.yml", "c.yml", dir, "$DIR").Replace(strings.Join(lines, "\n"))
}

func makePlain(c *swarm.ContainerSpec) {
	for _, r := range c.Secrets {
		r.File.UID = plainOwner
		r.File.GID = plainOwner
	}
}

func describe(t *testing.T, stack *compose.Stack) (lines []string) {
	t.Helper()
	for _, s := range stack.Services {
		line, c := s.Key+":", s.Spec.TaskTemplate.ContainerSpec
		for _, m := range c.Mounts {
			source := m.Source
			if m.VolumeOptions != nil && m.VolumeOptions.Subpath != "" {
				source += "/" + m.VolumeOptions.Subpath
			}
			if seed := state.SeedOf(c, m); seed != nil {
				source += filesOf(t, stack, seed)
			}
			line += " " + source + "@" + m.Target + map[bool]string{true: ":ro"}[m.ReadOnly]
		}
		for _, r := range c.Secrets {
			if state.IsArchive(r) {
				line += " " + filesOf(t, stack, r) + "@" + r.File.Name
			}
		}
		lines = append(lines, line+";")
	}
	return lines
}

// filesOf describes the files in a secret.
func filesOf(t *testing.T, stack *compose.Stack, r *swarm.SecretReference) string {
	t.Helper()
	for _, secret := range stack.Secrets {
		switch {
		case secret.Spec.Name != r.SecretName:
		case secret.External:
			return "[as deployed]"
		case bytes.HasPrefix(secret.Spec.Data, []byte("{")):
			return string(secret.Spec.Data)
		default:
			return "[" + entries(t, secret.Spec.Data) + "]"
		}
	}
	t.Fatalf("the stack lacks secret %s", r.SecretName)
	return ""
}

// entries lists an archive like deploy.files, without contents. NAME? is ignored by git, and no mount needs it.
func entries(t *testing.T, data []byte) string {
	t.Helper()
	var names []string
	for r := tar.NewReader(bytes.NewReader(data)); ; {
		h, err := r.Next()
		if err == io.EOF {
			return strings.Join(names, " ")
		} else if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag == tar.TypeDir {
			h.Name += "/"
		} else if h.Mode == 0o755 {
			h.Name += "*"
		} else if h.Mode == 0o600 {
			h.Name += "!"
		} else if h.Typeflag == tar.TypeSymlink {
			h.Name += "->" + h.Linkname
		}
		if marks := projectfiles.MarksOf(h); marks.Origin == projectfiles.Ignored && !marks.Mounted {
			h.Name += "?"
		}
		names = append(names, h.Name)
	}
}

func a(volumes string) string { return "a: {image: i, volumes: [" + volumes + "]}" }
func b(volumes string) string { return "; b: {image: i, volumes: [" + volumes + "]}" }

var (
	nested     = a("'./data:/d', './data/up:/u'")
	noSubpaths = []swarm.PluginDescription{state.MissingSubpath.Entry()}
)

func long(source, as string) string {
	return "{type: bind, source: " + source + ", target: /d, x-mount: " + as + "}"
}

// adaptation has the earlier deploy, if there is one, the present one, and parts of what that gives. A part that begins
// with "!" must be missing.
type adaptation struct {
	before, now deploy
	want        []string
}

var adaptations = map[string]adaptation{
	"files are sent": {now: deploy{files: "n.conf=x init/1.sh*=x init/empty init/sub/ init/.git/HEAD init/l->../n.conf",
		services: a("'./n.conf:/n.conf:ro', './init:/init:ro'")},
		want: []string{"a: [./ 1.sh* empty l->../n.conf sub/]@/init [.]@/n.conf;"}},
	"directories without files are volumes": {now: deploy{files: "up/.gitkeep",
		services: a("'./data/pg:/pg', './up:/up', '../x:/x'") + b("'./up:/in:ro'")},
		want: []string{"a: s_data-pg@/pg s_up@/up s_up-x@/x;", "b: s_up@/in:ro;"}},
	"a path below a volume": {now: deploy{services: a("'./data:/d'") + b("'./data/up:/u:ro'")},
		want: []string{"a: s_data@/d;", "b: s_data/up@/u:ro;"}},
	"its parent comes later": {before: deploy{services: a("'./data/pg:/pg'")},
		now:  deploy{files: "data/pg/PG_VERSION=1", services: a("'./data/pg:/pg'") + b("'./data:/all:ro'")},
		want: []string{"a: s_data-pg@/pg;", "b: s_data@/all:ro s_data-pg@/all/pg:ro;", "are not sent"}},
	"its parent goes": {before: deploy{services: a("'./data:/d'") + b("'./data/up:/u'")},
		now: deploy{services: a("") + b("'./data/up:/u'")}, want: []string{"b: s_data/up@/u;"}},
	"a volume in what is sent": {now: deploy{files: "conf/a=x", services: a("'./conf:/c:ro'") + b("'./conf/certs:/k'")},
		want: []string{"a: s_conf-certs@/c/certs:ro [./ a]@/c;"}},
	"names that are taken": {now: deploy{services: a("'./named:/d', 'named:/n', './x-y:/1', './x/y:/2'")},
		want: []string{"a: s_named-454bb9a4@/d s_named@/n s_x-y@/1 s_x-y-"}},
	"what was sent becomes a volume": {before: deploy{files: "c/a=x", services: a("'./c:/d:ro'")},
		now: deploy{files: "c/a=x", services: a(long("./c", "volume"))}, want: []string{"error:", "volume import s_c"}},

	"a node has the path": {now: deploy{has: "$DIR/data/", services: a("'./data:/d', './data/x:/x'")},
		want: []string{"a: $DIR/data@/d $DIR/data/x@/x;"}},
	"a service binds it, from another checkout": {before: deploy{has: "$DIR/data", services: a("'./data:/d'")},
		now: deploy{services: a("'./data:/d'") + b("'./data:/e'")}, want: []string{"/shop/data@/d;", "/shop/data@/e;"}},
	"also below it": {before: deploy{has: "$DIR/data", services: a("'./data:/d'")},
		now: deploy{services: a("'./data:/d'") + b("'./data/up:/u'")}, want: []string{"001/shop/data/up@/u;"}},
	"a volume gets its name": {before: deploy{services: a("'./own:/d'")},
		now: deploy{services: a("'./own:/d'") + b("'own:/x'"), declares: "own"}, want: []string{"error:", "s_own"}},
	"files in a volume": {before: deploy{services: a("'./data:/d'")},
		now: deploy{files: "data/init/1.sql=x",
			services: a("'./data:/d', './data/init:/i:ro', './data/a.conf:/a:ro'")},
		want: []string{"warning: c.yml:2: service a: ./data/a.conf: neither", "./data/init: it has files here"}},
	"private files": {now: deploy{files: ".env=x .git/config=x ../.ssh/key=x",
		services: a("'./.git:/g:ro', '../.ssh:/k:ro'")},
		want: []string{"no node has", "$DIR/.git would send"}},
	"x-mount with another path": {before: deploy{services: a(long("/a", "volume"))},
		now: deploy{services: a(long("/b", "volume"))}, want: []string{"error:", "`meshswarm volume create s_b`"}},
	"a node is down": {now: deploy{down: true, services: a("'./data:/d'")},
		want: []string{"error: c.yml:2: service a: ./data: node node2 does not answer", "x-mount: volume"}},
	"x-mount decides then": {now: deploy{down: true, services: a(long("./data", "volume"))},
		want: []string{"a: s_data@/d;"}},
	"a missing read-only path does not wait for it": {now: deploy{down: true, services: a("'./plugins:/p:ro'")},
		want: []string{"a: [./]@/p;"}},
	"and no other node could mount the path": {now: deploy{down: true, files: "c", services: a("'./c:/c'")},
		want: []string{"error: c.yml:2: service a: ./c: node node2 does not answer", "x-mount: copy"}},
	"which does not matter later": {before: deploy{files: "c=x", services: a("'./data:/d', './c:/c:ro'")},
		now:  deploy{down: true, files: "c=y", services: a("'./data:/d', './c:/c:ro'")},
		want: []string{"a: s_data@/d [.]@/c;"}},
	"nor on macOS": {now: deploy{down: true, system: "darwin", services: a("'./data:/d'")},
		want: []string{"a: s_data@/d;"}},
	"on a node": {now: deploy{onNode: true, services: a("'./data:/d'")}, want: []string{"a: $DIR/data@/d;"}},
	"on a node, after an import": {now: deploy{onNode: true, volumes: "s_data", services: a("'./data:/d'")},
		want: []string{"error: c.yml:2: service a: ./data: it would be an empty directory", "x-mount: volume"}},
	"a file on a node": {now: deploy{onNode: true, files: "c=x", has: "$DIR/c", services: a("'./c:/c:ro'")},
		want: []string{"./c: it stays a bind mount, because this command runs on a node", "x-mount: send}`",
			"a: $DIR/c@/c:ro;"}},
	"on a node, after a laptop": {before: deploy{files: "c=x", services: a("'./data:/d', './c:/c:ro'")},
		now:  deploy{onNode: true, files: "c=x", has: "$DIR/c", services: a("'./data:/d', './c:/c:ro'")},
		want: []string{"a: s_data@/d [.]@/c;"}},
	"an imported volume": {now: deploy{files: "data/db=LARGE", volumes: "s_data", services: a("'./data:/d'")},
		want: []string{"a: s_data@/d;"}},

	"x-mount": {now: deploy{onNode: true, files: "c=x",
		services: a(long("/srv/db", "volume")) + b(long("./c", "send"))},
		want: []string{"a: s_srv-db@/d;", "b: [.]@/d;"}},
	"x-mount: node": {now: deploy{system: "darwin", has: "$DIR/data", services: a(long("./data", "node"))},
		want: []string{"a: $DIR/data@/d;"}},
	"x-mount over data": {now: deploy{has: "/srv/db", services: a(long("/srv/db", "volume"))},
		want: []string{"node node1 has files at /srv/db", "`tar -C /srv/db -c . | meshswarm volume import s_srv-db`"}},
	"wrong x-mount": {now: deploy{services: a(long("./x", "move"))},
		want: []string{"x-mount: move: write send, copy, volume, node or omit"}},

	"all refusals in one run": {now: deploy{
		files:    `db/app.db=SQLite_format_3\0 ../other/f=x out->../other`,
		services: a("'./db:/2', './out:/3'") + b("'/var/run/docker.sock:/s'")},
		want: []string{"./db: app.db is a program's data", "volume import s_db", "leads out of the project",
			"c.yml:3: service b: no node has /var/run/docker.sock", "`- /run/user/7/m:/run/meshswarm`"}},
	"a missing source is an empty directory": {now: deploy{services: a("'./plugins:/p:ro', './a.conf:/a.conf'")},
		want: []string{"warning: c.yml:2: service a: ./plugins: neither this machine nor a node that answers",
			"warning: c.yml:2: service a: ./a.conf: neither", "a: [./]@/a.conf [./]@/p;"}},
	"until it has files": {before: deploy{services: a("'./plugins:/p:ro'")},
		now: deploy{files: "plugins/x=1", services: a("'./plugins:/p:ro'")}, want: []string{"a: [./ x]@/p;"}},
	"even while a node is down": {before: deploy{services: a("'./plugins:/p:ro'")},
		now: deploy{down: true, services: a("'./plugins:/p:ro'")}, want: []string{"a: [./]@/p;"}},
	"a socket without replicas": {now: deploy{services: "a: {image: i, scale: 0, volumes: ['/run/docker.sock:/s']}"},
		want: []string{"warning: c.yml:2: service a: no node has /run/docker.sock: for", "a: /run/docker.sock@/s;"}},
	"options without replicas": {now: deploy{services: "a: {image: i, deploy: {replicas: 0}}",
		lacks: []state.Obstacle{{Kind: state.LacksBridge}}}, want: []string{"warning:", "a:;"}},
	"options of a service that was scaled to 0": {before: deploy{services: "a: {image: i, scale: 0}"},
		now:  deploy{services: a(""), lacks: []state.Obstacle{{Kind: state.LacksBridge}}},
		want: []string{"warning:", "a:;"}},
	"what was sent is missing": {before: deploy{files: "c/a=x", services: a("'./c:/c:ro'")},
		now: deploy{services: a("'./c:/c:ro'")}, want: []string{"error:", "deploy from a checkout that has it"}},
	"a volume is replaced": {before: deploy{services: a("'./data:/d'")}, now: deploy{services: a("'./data2:/d'")},
		want: []string{"error:", "has its data at /d in volume s_data, from ./data"}},
	"a path that someone may create": {now: deploy{services: a("'/srv/x:/d'")},
		want: []string{"warning: c.yml:2: service a: no node has /srv/x",
			"`- {type: bind, source: /srv/x, target: /d, x-mount: volume}`", "a: /srv/x@/d;"}},
	"options": {now: deploy{services: "a:;   image: i;   cpus: 1", lacks: []state.Obstacle{
		{Kind: state.LacksLimit, Name: string(state.LimitCPU)}}},
		want: []string{"error: c.yml:4: service a: no node can enforce"}},
	"a limit that a silent node lacks, too": {now: deploy{services: "a:;   image: i;   cpus: 1", down: true,
		reports: []swarm.PluginDescription{state.NoLimit(state.LimitCPU)}},
		want: []string{"error: c.yml:4: service a: no node can enforce"}},
	"a start interval": {now: deploy{services: "a:;   image: i;   healthcheck:;     start_interval: 1s",
		reports: []swarm.PluginDescription{state.MissingStartInterval.Entry()}},
		want: []string{"error: c.yml:5: service a: no node supports the start interval", "remove start_interval"}},
	"nested directories without subpaths": {now: deploy{services: nested, reports: noSubpaths},
		want: []string{"a: s_data@/d s_data-up@/u s_data-up@/d/up;"}},
	"stay apart on another engine": {before: deploy{services: nested, reports: noSubpaths},
		now: deploy{services: nested}, want: []string{"a: s_data@/d s_data-up@/u s_data-up@/d/up;"}},
	"stay together when such a node joins": {before: deploy{services: nested},
		now: deploy{services: nested, reports: noSubpaths}, want: []string{"a: s_data@/d s_data/up@/u;"}},
	"a new directory in a volume": {before: deploy{services: a("'./data:/d'")},
		now:  deploy{services: nested, reports: noSubpaths},
		want: []string{"error: c.yml:2: service a: no node supports subpaths", "`meshswarm volume create s_data-up`"}},
	"after that remedy": {before: deploy{services: a("'./data:/d'")},
		now:  deploy{services: nested, reports: noSubpaths, volumes: "s_data-up"},
		want: []string{"a: s_data@/d s_data-up@/u s_data-up@/d/up;"}},
	"ulimits that an engine ignores": {now: deploy{services: "a:;   image: i;   ulimits: {nofile: 9}",
		reports: []swarm.PluginDescription{state.NoLimit(state.LimitUlimits), state.NoLimit(state.LimitSwap)}},
		want: []string{"warning: c.yml:4: on some or all of its nodes, service s_a runs without its ulimits", "a:;"}},
	"a high ulimit": {now: deploy{services: "a:;   image: i;   ulimits: {memlock: -1}", lacks: []state.Obstacle{
		{Kind: state.LacksUlimit, Name: "memlock", Most: 64}}},
		want: []string{"warning: c.yml:4: service a: node", "`memlock: 64`", "a:;"}},
	"options that a node may have": {now: deploy{down: true, services: a(""),
		lacks: []state.Obstacle{{Kind: state.LacksBridge}}}, want: []string{"warning:", "no node that answers", "a:;"}},
	"options that are deployed": {now: deploy{lacked: true, services: a(""),
		lacks: []state.Obstacle{{Kind: state.LacksBridge}}}, want: []string{"warning:", "a:;"}},
}

func TestAdaptations(t *testing.T) {
	for name, c := range adaptations {
		t.Run(name, c.check)
	}
}

// check runs a case with a record of the paths, and without one.
func (c adaptation) check(t *testing.T) {
	t.Run("inferred", c.run)

	c.before.paths = map[string]state.PathRecord{}
	c.now.paths = c.before.paths
	t.Run("recorded", c.run)
}

func (c adaptation) run(t *testing.T) {
	var deployed *compose.Stack
	if c.before.services != "" {
		deployed, _ = c.before.run(t, nil)
	}
	stack, got := c.now.run(t, deployed)
	for _, want := range c.want {
		if part, unwanted := strings.CutPrefix(want, "!"); strings.Contains(got, part) == unwanted {
			t.Errorf("want %q:\n%s", want, got)
		}
	}
	if strings.Contains(got, "error:") || strings.Contains(got, "$DIR") || strings.Contains(got, "/shop/") ||
		strings.Contains(got, "/.ssh@") {
		return
	}
	if again, _ := c.now.run(t, stack); fmt.Sprint(describe(t, again)) != fmt.Sprint(describe(t, stack)) {
		t.Errorf("the next deploy, from another checkout, has %v:\n%s", describe(t, again), got)
	}
}
