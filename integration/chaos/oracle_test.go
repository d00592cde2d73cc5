package chaos

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// oracleFile is a project with each kind of input. Whatever tasks can see of them is below /app, in /run/secrets, or in
// a variable that starts with APP_. With APP_EXIT, web exits with that code before it has become healthy.
const oracleFile = `
x-app: &app
  command: sleep 50000
  stop_signal: SIGKILL
  restart: unless-stopped
  deploy: {update_config: {monitor: 100ms}}
services:
  web:
    <<: *app
    build: web
    command: [sh, -c, 'test -z "$$APP_EXIT" || { sleep 1; exit $$APP_EXIT; }; exec sleep 50000']
    healthcheck: {test: 'test -z "$$APP_EXIT"', interval: 200ms, timeout: 1m, start_period: 1m, start_interval: 200ms}
    environment: {APP_PASSWORD: "${PASSWORD}", APP_MODE: "%[2]s", APP_EXIT: "%[3]s"}
    volumes: [./conf:/app/conf:ro]
    secrets: [token]
    deploy: {replicas: 2, update_config: {monitor: 100ms, parallelism: 2}, restart_policy: {delay: 100ms}}
  api:
    <<: *app
    build: api
    image: %[1]s/acme/api
    env_file: api.env
    pull_policy: %[4]s
  cache:
    <<: *app
    image: %[1]s/acme/cache:%[5]s
    secrets: [token]
    configs: [{source: settings, target: /app/settings}]
    # During an outage, no other node could get an image that only the worker has pulled.
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.role==worker]}}
  site:
    <<: *app
    image: %[1]s/acme/base:%[6]s
    command: [sh, -c, 'grep -q broken /app/release && exit 1; exec sleep 50000']
    volumes: [./html:/app/html]
    # Without a check, a server with a volume gets 90 s to warm up, which delays the undo.
    healthcheck: {test: "true", interval: 200ms, timeout: 1m}
secrets: {token: {file: token}}
configs: {settings: {file: settings}}
`

// oracle is a user who deploys a project from a laptop, and knows from the manual what the tasks then have to see.
type oracle struct {
	*laptop
	random   *rand.Rand
	registry *registry
	inputs
	deployed

	// values has the contents that each input has had, and serial counts all of them.
	values map[string][]string
	serial int
}

// TestDeployOracle changes a project in rounds of four random operations, and deploys it without flags. After exit
// code 0, every task has to see the project. A deploy has to be refused if, and only if, a change cannot arrive or
// would do harm, and then nothing may have changed. After an undo or a rollback, specs and tasks have to be as before.
func TestDeployOracle(t *testing.T) {
	skiptest.NotInCI(t)
	o := newOracle(t)
	o.deploy()

	// No operation is repeated before all have had their turn.
	var deck []operation
	for round := range *operations {
		for range 4 {
			if len(deck) == 0 {
				deck = slices.Clone(projectOperations)
				o.random.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
			}
			t.Logf("seed %d, round %d: %s", *seed, round+1, deck[0].name)
			deck[0].do(o)
			deck = deck[1:]
		}
		o.deploy()
	}
}

func newOracle(t *testing.T) *oracle {
	o := &oracle{
		laptop:   newLaptop(t),
		random:   rand.New(rand.NewPCG(*seed, 0)),
		registry: newRegistry(t),
		mode:     "first", policy: "missing", tag: "1", siteTag: "1", overlay: "override",
		releases: map[string]string{},
		written:  map[string]string{},
		values:   map[string][]string{},
	}

	o.registry.push("acme/base", "1", baseRelease)
	o.registry.push("acme/base", "broken", "broken")
	o.pushCache()

	for _, overlay := range overlays {
		o.project.commit("compose."+overlay+".yaml", "services: {api: {environment: {APP_OVERLAY: "+overlay+"}}}")
	}
	for _, dir := range []string{"web", "api"} {
		o.project.commit(dir+"/Dockerfile", "FROM "+o.registry.addr+"/acme/base:1\nCOPY src /app/src\n")
	}
	for _, path := range []string{"web/src/main", "api/src/main", "conf/main", "token", "settings"} {
		o.edit(path)
	}
	for _, path := range slices.Concat(optionalFiles, pages) {
		o.edit(path)
	}
	o.project.commit(".gitignore", "/.env\n/html/assets/\n/html/uploads/\n")
	o.project.write("html/assets/first.js", o.newValue("asset"))
	o.editVariables()
	return o
}

func (o *oracle) writeComposeFile(exit string) {
	file := fmt.Sprintf(oracleFile, o.registry.addr, o.mode, exit, o.policy, o.tag, o.siteTag)
	if file != o.project.files["compose.yaml"] {
		o.project.commit("compose.yaml", file)
	}
}

// deployLine returns the arguments of a deploy.
func (o *oracle) deployLine(flags ...string) []string {
	if o.removesLeftovers {
		flags = append(flags, "--remove-leftovers")
	}
	return slices.Concat([]string{"deploy"}, flags, []string{"shop"})
}

// deploy deploys the project, and follows the advice of each refusal. It ends the registry's outage.
func (o *oracle) deploy(flags ...string) {
	for len(o.obstacles()) > 0 {
		o.deployRefused()
	}

	o.writeComposeFile("")
	before := o.taskIDs()
	seenBefore := o.sights
	o.must(o.deployLine(flags...)...)

	o.recordDeploy()
	o.checkTasks("after exit code 0")

	// The files of site have a history, which is a part of its spec.
	after := o.taskIDs()
	for _, service := range []string{"web", "api", "cache"} {
		if maps.Equal(seenBefore[service], o.sights[service]) && !slices.Equal(before[service], after[service]) {
			o.t.Fatalf("the deploy has replaced the tasks of %s, although none of its inputs has changed", service)
		}
	}
	o.registry.setOutage(noOutage)
}

// deployCrashing deploys changes with which a service ends before it is healthy. web exits with code, if set.
func (o *oracle) deployCrashing(code string) {
	o.writeComposeFile(code)
	before := o.specs()
	if _, succeeded := o.run(o.deployLine()...); succeeded {
		o.t.Fatal("the deploy has exited with 0, although a service ends before it is healthy")
	}

	history := o.history()
	if last := history[len(history)-1]; last.Outcome != state.DeployFailed {
		o.t.Fatalf("the outcome of the last deploy, %d, is %q, want a failure", last.Number, last.Outcome)
	}
	o.checkTasks("after an undone deploy")

	delete(before, "shop_site") // its files have a history
	o.checkSpecs("after an undone deploy", before)
}

// deployRefused checks that a deploy is refused, and removes the obstacles that it names.
func (o *oracle) deployRefused() {
	o.writeComposeFile("")
	obstacles := o.obstacles()
	before := o.objects()
	out, succeeded := o.run(o.deployLine()...)
	if succeeded {
		o.t.Fatalf("the deploy has exited with 0, although %s. Now site sees %v", obstacles[0].cause,
			o.sightOf("shop_site"))
	}

	o.checkObjects(before)
	o.checkTasks("after a refusal")

	named := slices.DeleteFunc(slices.Clone(obstacles), func(b obstacle) bool { return !b.isNamedIn(out) })
	if len(named) == 0 {
		o.t.Fatalf("%s, but the refusal does not name %q", obstacles[0].cause, obstacles[0].words)
	}
	for _, b := range named {
		b.remove()
	}
}
