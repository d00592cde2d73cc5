package apiserver

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

// deployerRow is a request that deployers may send. Words in angle brackets stand for the objects of a stack.
type deployerRow struct {
	request, body string
	// status and shows describe the answer about the deployer's own stack.
	status int
	shows  string
}

const (
	ownTask  = " /meshswarm/tasks/<task>/engine/v1.41/"
	ownLabel = `"Labels":{"com.docker.stack.namespace":"<stack>"}`
	newSpec  = `{"Name":"<stack>_new",` + ownLabel + `,"TaskTemplate":{"ContainerSpec":{"Image":"<image>"}}}`
	webSpec  = `{"Name":"<stack>_web",` + ownLabel + `,"TaskTemplate":{"ContainerSpec":{"Image":"<image>"}}}`
)

// deployerTable is in an order in which each row still finds its objects.
var deployerTable = []deployerRow{
	{"GET /_ping", "", 200, "OK"},
	{"HEAD /_ping", "", 200, ""},
	{"GET /version", "", 200, "ApiVersion"},
	{"GET /info", "", 200, `"ControlAvailable":true`},
	{"GET /meshswarm/machine", "", 200, "Hostname"},
	{"GET /meshswarm/access/self", "", 200, `"Stacks":["shop"]`},
	{"GET /meshswarm/index", "", 204, ""},
	{"GET /meshswarm/uploads/index?stack=<stack>", "", 503, "in no swarm"}, // this node has no cache
	{"GET /swarm", "", 200, `"JoinTokens":{"Worker":"","Manager":""}`},
	{"GET /nodes", "", 200, "node2"},
	{"GET /nodes/node1", "", 200, "node1"},
	{"POST /meshswarm/nodes/self/check", `{"Paths":["/hidden-value"],"Images":["hidden-value"],` +
		`"Volumes":["shop_data","shop_eu_data"]}`, 200, `"ChangedFiles":{"shop_data":{}}`},
	{"GET /services?status=1", "", 200, "shop_web"},
	{`GET /services?filters={"name":["shop_eu"]}`, "", 200, "[]"},
	{"GET /tasks", "", 200, "shop-task"},
	{`GET /tasks?filters={"node":["node2"]}`, "", 200, "shop-task"},
	{"GET /secrets", "", 200, "shop_key"},
	{"GET /configs", "", 200, "shop_conf"},
	{"GET /networks", "", 200, "shop_net"},
	{"GET /networks/", "", 200, "shop_net"},
	{"GET /networks/ingress?verbose=1", "", 200, "ingress"},
	{"GET /volumes", "", 200, `"Volumes":[]`},
	{"GET /meshswarm/volumes?size=1", "", 200, "shop_data"},
	{"GET /meshswarm/runs", "", 200, "Schedule"},
	{"GET /meshswarm/sites", "", 200, "shop.test"},
	{"GET /meshswarm/sites/authority", "", 200, "PEM"},
	{"GET /meshswarm/stats", "", 200, `"Route":"shop.test"`},
	{"GET /meshswarm/stats", "", 200, `"Protocol":"tcp","Port":5432`},

	{"GET /services/<service>", "", 200, "shop_web"},
	{"GET /meshswarm/stats/services/<service>", "", 200, `"ID":"shop-task"`},
	{"GET /services/<service>/logs?stdout=1", "", 200, "hello"},
	{`GET /tasks?filters={"service":["<service>"]}`, "", 200, "shop-task"},
	{"GET /tasks/<task>", "", 200, "shop-task"},
	{"GET /tasks/<task>/logs?stdout=1", "", 200, "hello"},
	{"GET /tasks/<command>/logs?stdout=1", "", 200, "hello"},
	{"HEAD" + ownTask + "_ping", "", 200, ""},
	{"GET" + ownTask + "containers/task/top", "", 200, "Titles"},
	{"POST" + ownTask + "containers/task/exec", `{"Cmd":["sh"]}`, 200, "e1"},
	{"POST" + ownTask + "exec/e1/start", `{}`, 200, "output"},
	{"POST /meshswarm/tasks/<task>/port/80", "", 400, "Upgrade"},
	{"GET /secrets/<secret>", "", 200, "shop_key"},
	{"GET /configs/<config>", "", 200, "shop_conf"},
	{"GET /networks/<network>?verbose=1", "", 200, "shop_net"},
	{"GET /volumes/<volume>", "", 200, "shop_data"},
	{"GET /meshswarm/snapshots", "", 200, `"Snapshots":[]`},
	{"GET /meshswarm/snapshots?volume=<volume>", "", 404, "has no snapshots"},
	{"POST /meshswarm/volumes/<volume>/snapshot?id=1", "", 404, "has no snapshot"},
	{"POST /meshswarm/secrets/<secret>/compare", "shop", 200, `"Same":true`},
	{"POST /meshswarm/stacks/<stack>/rotated?kind=secret&of=shop_key", "shop", 200, `"Same":false`},
	{"GET /meshswarm/secrets/<secret>/files", "", 400, "does not have the files of a project"},
	{"POST /meshswarm/secrets/<secret>/files", `""`, 400, "does not have the files of a project"},
	{"GET /meshswarm/stacks/<stack>/rollback-plan?number=1", "", 200, `"Specs"`},
	{"GET /meshswarm/stacks/<stack>/history", "", 200, `"Number":1`},
	{"GET /meshswarm/stacks/<stack>/progress?number=0", "", 200, ""},
	{"GET /meshswarm/stacks/<stack>/logs?grep=a", "", 200, "line of shop"},
	{"GET /meshswarm/stacks/<stack>/logs?kind=requests", "", 200, "line of shop"},
	{"POST /meshswarm/stacks/<stack>/check", `{"Services":[` + newSpec + `]}`, 200, "[]"},

	{"POST /meshswarm/services/<job>/run", "", 200, "Iteration"},
	{"POST /meshswarm/services/<service>/command", `{"command":["sh"]}`, 201, "TaskID"},
	{"POST /meshswarm/commands/<command>/start", "", 204, ""},
	{"POST /meshswarm/commands/<command>/stop", "", 204, ""},
	{"DELETE /meshswarm/commands/<command>", "", 409, "has not ended"},
	{"POST /meshswarm/services/<service>/login?image=<image>", "", 204, ""},
	{"POST /secrets/<secret>/update?version=<secret version>", `{"Name":"<stack>_key",` + ownLabel + `}`, 200, ""},
	{"POST /configs/<config>/update?version=<config version>", `{"Name":"<stack>_conf",` + ownLabel + `}`, 200, ""},
	{"POST /services/<service>/update?version=<version>", webSpec, 200, ""},
	{"GET /meshswarm/services/<service>/egress", "", 200, "{}"},
	{"GET /meshswarm/services/<service>/verdict?change=scale&replicas=1", "", 200, "SpecVersion"},
	{"POST /services/create", newSpec, 201, "ID"},
	{"POST /secrets/create", `{"Name":"<stack>_new","Data":"eA==",` + ownLabel + `}`, 201, "ID"},
	{"POST /configs/create", `{"Name":"<stack>_new","Data":"eA==",` + ownLabel + `}`, 201, "ID"},
	{"POST /networks/create", `{"Name":"<stack>_new","Driver":"overlay",` + ownLabel + `}`, 201, "Id"},
	{"POST /meshswarm/dry-run", `{"Stack":"shop_eu","Changes":[{"Do":"update","Kind":"service","Spec":{"Name":` +
		`"shop_eu_web"}},{"Do":"remove","Kind":"service","ID":"shop_eu_web"}]}`, 200, `"Change":0`},
	{"POST /meshswarm/stacks/<stack>/stop?force=1", "", 204, ""},
	{"POST /meshswarm/stacks/<stack>/start", "", 204, ""},
	{"DELETE /secrets/<secret>", "", 204, ""},
	{"DELETE /configs/<config>", "", 204, ""},
	{"DELETE /networks/<network>", "", 204, ""},
	{"DELETE /services/<job>", "", 200, ""},
	{"DELETE /meshswarm/stacks/<stack>/history", "", 204, ""},
	{"POST /meshswarm/stacks/<stack>/submit", `{}`, 202, "Number"},
}

// notForDeployers has all other routes, and some other requests. They are refused for the own stack, too.
const notForDeployers = `
GET /events  GET /swarm/unlockkey  POST /swarm/init  POST /swarm/join  POST /swarm/leave  POST /swarm/update
POST /swarm/unlock  POST /nodes/node2/update  DELETE /nodes/node2
POST /networks/prune  POST /networks/<network>/connect  POST /networks/<network>/disconnect
POST /volumes/create  POST /volumes/prune  PUT /volumes/<volume>  DELETE /volumes/<volume>
GET /containers/json  POST /containers/create  GET /containers/c0ffee/json  GET /containers/c0ffee/stats
DELETE /containers/c0ffee
POST /containers/c0ffee/start  POST /containers/c0ffee/restart  POST /containers/c0ffee/exec  POST /exec/e1/start
POST /meshswarm/down  GET /meshswarm/peers  GET /meshswarm/authority  GET /meshswarm/engine  POST /meshswarm/backup
GET /meshswarm/managers  POST /meshswarm/services/<service>/files  POST /meshswarm/images/record
GET /meshswarm/state  GET /meshswarm/metrics  GET /meshswarm/stats/nodes/node1
GET /meshswarm/services/<service>/explain  POST /meshswarm/services/<service>/rebalance
GET /meshswarm/networks/<network>/resolve  POST /meshswarm/ingress/move  POST /meshswarm/sites/shop.test/retry
GET /meshswarm/nodes/self/log  GET /meshswarm/nodes/self/audit  POST /meshswarm/nodes/self/upgrade
GET /meshswarm/nodes/self/df  POST /meshswarm/nodes/self/prune
GET /meshswarm/nodes/self/doctor  POST /meshswarm/nodes/self/export  PUT /meshswarm/nodes/self/import
GET /meshswarm/nodes/self/program  PUT /meshswarm/nodes/self/program  DELETE /meshswarm/nodes/self/program
POST /meshswarm/volumes/create  POST /meshswarm/volumes/prune  DELETE /meshswarm/volumes/<volume>
POST /meshswarm/volumes/<volume>/spare  GET /meshswarm/pinned/node1
GET /meshswarm/volumes/<volume>/set  POST /meshswarm/volumes/<volume>/move  DELETE /meshswarm/volumes/<volume>/move
POST /meshswarm/volumes/<volume>/failover  POST /meshswarm/volumes/<volume>/restore
POST /meshswarm/volumes/<volume>/snapshots  DELETE /meshswarm/volumes/<volume>/snapshots
POST /meshswarm/backups  DELETE /meshswarm/backups  POST /meshswarm/backups/verify  POST /meshswarm/backups/schedule
POST /meshswarm/backups/take-over
POST /meshswarm/secrets/<secret>/rotate  POST /meshswarm/configs/<config>/rotate
POST /meshswarm/networks/<network>/share  POST /meshswarm/secrets/<secret>/share  POST /meshswarm/configs/<config>/share
GET /meshswarm/webhooks  POST /meshswarm/webhooks/create  POST /meshswarm/webhooks/ops/test
DELETE /meshswarm/webhooks/ops  GET /meshswarm/access  POST /meshswarm/access/create  DELETE /meshswarm/access/ci
PUT /meshswarm/tasks/<task>/engine/containers/task/archive  GET /meshswarm/tasks/<task>/engine/containers/task/archive
GET /meshswarm/tasks/<task>/engine/containers/task/json  POST /meshswarm/tasks/<task>/address/10.0.0.9:80
GET /meshswarm/tasks/<task>/engine/containers/task/top?ps_args=ax
GET /meshswarm/tasks/<task>/engine/v1.41/exec/e1/../../containers/task/json
GET /networks/../containers/json  GET /volumes/..%2Fcontainers%2Fjson  GET /system/df  GET /plugins
POST /meshswarm/access/ci/update  GET /meshswarm/stacks/<stack>/volumes  POST /meshswarm/stacks/<stack>/discard
GET /meshswarm/logs  GET /meshswarm/stacks/shop/logs?stack=shop_eu
GET /services/<service>?new=1  POST /meshswarm/stacks/shop/submit?user=ada
`

// othersData matches what only the stack shop_eu, the swarm's admins and the nodes have.
var othersData = regexp.MustCompile(hidden + `|aGlkZGVu|shop_eu|eu\.test|SWMTKN`)

// TestDeployerTable calls each route as the deployer of shop, through a manager that does not lead. An object of
// shop_eu gets the same answer as one that does not exist, by its name, its ID or the beginning of that.
func TestDeployerTable(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	decided := map[*route]bool{}
	send := func(row deployerRow, words *strings.Replacer) (int, string) {
		method, target, _ := strings.Cut(words.Replace(row.request), " ")
		path, _, _ := strings.Cut(target, "?")
		rt, _ := sw.server.match(method, path)
		decided[rt] = true
		target = strings.ReplaceAll(target, `"`, url.QueryEscape(`"`))
		return sw.ci.do(t, method+" /v1.47"+target, words.Replace(row.body), "X-Registry-Auth: "+someLogin)
	}
	unchanged := func(what string, do func()) {
		index, asked := sw.leader.store.Index(), sw.asked.Load()
		do()
		if sw.leader.store.Index() != index || sw.asked.Load() != asked {
			t.Errorf("%s has changed the store, or reached the engine", what)
		}
	}

	for words := strings.Fields(notForDeployers); len(words) > 0; words = words[2:] {
		row := deployerRow{request: words[0] + " " + words[1]}
		unchanged(row.request, func() {
			for _, stack := range []string{"shop", "shop_eu"} {
				if code, text := send(row, sw.words(stack, byName)); code != http.StatusForbidden {
					t.Errorf("%s of %s: %d %s", row.request, stack, code, text)
				}
			}
		})
	}
	for _, row := range deployerTable {
		if strings.Contains(row.request+row.body, "<") {
			unchanged(row.request, func() { sw.compareWithMissing(t, row, send) })
		}
		code, text := send(row, sw.words("shop", byName))
		if code != row.status || !strings.Contains(text, row.shows) || othersData.MatchString(text) {
			t.Errorf("%s: %d %s", row.request, code, text)
		}
	}

	for i, rt := range sw.server.routes {
		_, hasOwnTests := deployerImageRules()[rt.Method+" "+rt.Path]
		if strings.HasPrefix(rt.Path, "/meshswarm/images/") {
			hasOwnTests = rt.Deployer.Gets != api.Nothing
		}
		if !decided[&sw.server.routes[i]] && !hasOwnTests {
			t.Errorf("%s %s has no row: add it to notForDeployers, or to deployerTable", rt.Method, rt.Path)
		}
	}
	for key := range deployerRules() {
		method, path, _ := strings.Cut(key, " ")
		if rt, _ := sw.server.match(method, path); cmp.Or(rt, &route{}).Path != path {
			t.Errorf("the rule %s has no route", key)
		}
	}
}

// compareWithMissing sends a row about shop_eu, and about a stack that does not exist.
func (sw stacks) compareWithMissing(
	t *testing.T, row deployerRow, send func(deployerRow, *strings.Replacer) (int, string),
) {
	t.Helper()
	wantCode, want := send(row, sw.words("shop_xy", byName))
	if wantCode != http.StatusForbidden && wantCode != http.StatusNotFound {
		t.Errorf("%s of a missing stack: %d %s", row.request, wantCode, want)
	}
	for _, form := range []nameForm{byName, byID, byPrefix} {
		code, text := send(row, sw.words("shop_eu", form))
		differs := form == byName && strings.ReplaceAll(text, "shop_eu", "shop_xy") != want
		if code != wantCode || differs || strings.Contains(text, hidden) {
			t.Errorf("%s of shop_eu, in form %d: %d %s\nwant %d %s", row.request, form, code, text, wantCode, want)
		}
	}
}
