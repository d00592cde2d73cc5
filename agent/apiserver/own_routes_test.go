package apiserver

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/state"
)

// TestOwnClientRequests: the client has a method for each own route, which sends what released nodes understand.
func TestOwnClientRequests(t *testing.T) {
	s, node := start(t, Config{Node: &fakeNode{}})
	ctx, missing := t.Context(), map[string]bool{}
	for _, rt := range s.ownRoutes() {
		missing[rt.String()] = true
	}
	var sent string
	c := api.Client{Node: node, Send: func(r *http.Request) (*http.Response, error) {
		sent = r.Method + " " + strings.TrimPrefix(r.URL.RequestURI(), "/meshswarm")
		if r.Body != nil {
			body, _ := io.ReadAll(r.Body)
			sent = strings.TrimSpace(sent + " " + string(body))
		}
		if rt, _ := s.match(r.Method, r.URL.Path); rt != nil {
			delete(missing, rt.Method+" "+rt.Path)
		} else {
			t.Errorf("%s has no route", sent)
		}
		return nil, io.EOF
	}}
	data, named := []byte("content"), filters.NewArgs(filters.Arg("name", "a"))
	const filter = "?filters=%7B%22name%22%3A%7B%22a%22%3Atrue%7D%7D"
	for want, call := range map[string]func(){
		"GET /machine":                      func() { c.Machine(ctx) },
		"GET /logs?grep=a":                  func() { c.Logs(ctx, "", map[string][]string{"grep": {"a"}}) },
		"GET /stacks/shop/logs?tail=1":      func() { c.Logs(ctx, "shop", map[string][]string{"tail": {"1"}}) },
		"GET /engine":                       func() { c.Engine(ctx) },
		"GET /peers?measure=1&node=n":       func() { c.Peers(ctx, api.ProbeOptions{Node: "n", Measure: true}) },
		"GET /authority":                    func() { c.Authority(ctx) },
		"GET /managers":                     func() { c.Managers(ctx) },
		"POST /down":                        func() { c.Down(ctx) },
		"POST /backup content":              func() { c.Backup(ctx, data) },
		"GET /state":                        func() { c.State(ctx) },
		"GET /index":                        func() { c.Index(ctx) },
		"GET /stats":                        func() { c.Stats(ctx) },
		"GET /stats/services/a%3Fb":         func() { c.ServiceStats(ctx, "a?b") },
		"GET /stats/nodes/n":                func() { c.NodeStats(ctx, "n") },
		"GET /metrics":                      func() { c.Metrics(ctx) },
		"GET /nodes/n/log?follow=1&tail=0":  func() { c.NodeLog(ctx, "n", "0", true) },
		"GET /nodes/n/audit?tail=3":         func() { c.Audit(ctx, "n", "3") },
		"GET /nodes/n/program?inspect=1":    func() { c.Program(ctx, "n", true) },
		"PUT /nodes/n/program?sha256=s ELF": func() { c.SendProgram(ctx, "n", "s", strings.NewReader("ELF")) },
		"DELETE /nodes/n/program":           func() { c.RemovePrograms(ctx, "n") },
		"GET /nodes/n/df":                   func() { c.DiskUsage(ctx, "n") },
		"POST /nodes/n/prune?all=1":         func() { c.PruneNode(ctx, "n", true) },
		"GET /nodes/n/doctor":               func() { c.Doctor(ctx, "n") },
		`POST /nodes/n/check {}`:            func() { _, _ = c.CheckNode(ctx, "n", state.NodeCheck{}) },
		`POST /dry-run {"Changes":null}`:    func() { c.DryRun(ctx, api.DryRunRequest{}) },
		"GET /pinned/n1":                    func() { c.Pinned(ctx, "n1") },
		"GET /services/web/explain":         func() { c.Explain(ctx, "web") },
		"GET /services/web/egress":          func() { c.Egress(ctx, "web") },
		"GET /services/web/verdict":         func() { c.Verdict(ctx, "web", api.AwaitedChange{}) },
		"GET /runs":                         func() { c.Runs(ctx) },
		"POST /services/web/run":            func() { c.Run(ctx, "web") },
		"POST /services/web/rebalance":      func() { c.Rebalance(ctx, "web") },
		"POST /ingress/move?subnet=x":       func() { c.MoveIngress(ctx, "x") },
		"GET /secrets/s/files":              func() { c.ProjectFiles(ctx, "s") },
		`POST /secrets/s/files ""`:          func() { c.ReadProjectFiles(ctx, "s", nil) },
		"POST /secrets/s/compare content":   func() { c.CompareSecret(ctx, "s", data) },
		"POST /stacks/s/rotated?kind=secret&of=n content": func() {
			c.WasRotated(ctx, state.ContentName{Kind: state.KindSecret, Stack: "s", Name: "n"}, data)
		},
		"POST /secrets/s/rotate content":   func() { c.Rotate(ctx, state.KindSecret, "s", data) },
		"POST /configs/s/rotate content":   func() { c.Rotate(ctx, state.KindConfig, "s", data) },
		"GET /volumes" + filter:            func() { c.Volumes(ctx, named) },
		"POST /volumes/prune" + filter:     func() { c.PruneVolumes(ctx, named) },
		"GET /stacks/s/volumes":            func() { c.StackVolumes(ctx, "s") },
		"POST /stacks/s/discard null":      func() { c.DiscardVolumes(ctx, "s", nil) },
		"POST /access/ada/update {}":       func() { c.UpdateUser(ctx, "ada", api.AccessUpdate{}) },
		"DELETE /volumes/v?force=1&node=n": func() { c.RemoveVolume(ctx, "v", "n", true) },
		"GET /webhooks":                    func() { c.Webhooks(ctx) },
		"POST /webhooks/ops/test":          func() { c.TestWebhook(ctx, "ops") },
		"DELETE /webhooks/ops":             func() { c.RemoveWebhook(ctx, "ops") },
		"GET /access/self":                 func() { c.Self(ctx) },
		"GET /access":                      func() { c.Users(ctx) },
		"DELETE /access/ada":               func() { c.RemoveUser(ctx, "ada") },

		`POST /networks/n/share {"Stacks":["a"]}`: func() { c.Share(ctx, state.KindNetwork, "n", []string{"a"}) },
		`POST /secrets/s/share {"Stacks":null}`:   func() { c.Share(ctx, state.KindSecret, "s", nil) },
		`POST /configs/s/share {"Stacks":null}`:   func() { c.Share(ctx, state.KindConfig, "s", nil) },

		"POST /nodes/n/export?pause=1s&volume=v": func() { c.ExportVolume(ctx, "n", "v", time.Second) },
		"PUT /nodes/n/import?volume=v tar":       func() { c.ImportVolume(ctx, "n", "v", strings.NewReader("tar")) },

		"POST /images/plan {}":      func() { _, _ = c.PlanBuild(ctx, api.Build{}) },
		"GET /images/known?image=i": func() { _, _ = c.KnownTag(ctx, "i") },
		"POST /images/bases {}":     func() { _ = c.ProvideBases(ctx, api.Build{}) },
		"POST /images/i/tag {}":     func() { _, _ = c.TagBuild(ctx, "i", api.Build{}) },

		"GET /uploads/index?name=n&stack=s": func() { _, _ = c.UploadIndex(ctx, delta.Key{Stack: "s", Name: "n"}) },

		"GET /networks/n/resolve?name=db": func() { c.Resolve(ctx, "n", "db") },

		"GET /stacks/s/progress?from=2&number=1": func() { c.DeployProgress(ctx, "s", 1, 2, false) },
		"POST /stacks/s/check {}":                func() { c.CheckStack(ctx, "s", api.StackCheck{}) },
		`POST /stacks/s/submit {"Services":null,"Listed":null}`: func() {
			c.SubmitDeploy(ctx, "s", api.DeployRequest{})
		},

		"POST /stacks/s/stop?force=1":          func() { c.StopStack(ctx, "s", true) },
		"POST /stacks/s/start":                 func() { c.StartStack(ctx, "s") },
		"GET /stacks/s/rollback-plan?number=1": func() { c.PlanRollback(ctx, "s", 1) },
		"GET /stacks/s/history":                func() { c.Deploys(ctx, "s") },
		"DELETE /stacks/s/history":             func() { c.RemoveDeploys(ctx, "s") },
		"POST /services/web/command {}":        func() { c.CreateOneOff(ctx, "web", api.OneOffSpec{}) },
		"POST /services/web/login?image=i":     func() { c.RenewLogin(ctx, "web", "i", "") },
		"POST /services/web/files {}":          func() { c.CreateFiles(ctx, "web", api.FilesSpec{}) },
		"POST /commands/t/start":               func() { c.StartOneOff(ctx, "t") },
		"DELETE /commands/t":                   func() { c.RemoveOneOff(ctx, "t") },
		"POST /commands/t/stop":                func() { c.StopOneOff(ctx, "t") },

		"GET /sites":                  func() { c.Sites(ctx) },
		"GET /sites/authority":        func() { c.SiteAuthority(ctx) },
		"POST /sites/shop.test/retry": func() { c.RetryCertificate(ctx, "shop.test") },

		"GET /snapshots?volume=v":                   func() { c.Snapshots(ctx, "v") },
		"POST /volumes/v/snapshot?as=w&id=i&node=n": func() { c.ReadSnapshot(ctx, "v", "i", "n", "w", nil) },
		"POST /volumes/v/restore?id=i":              func() { c.RestoreVolume(ctx, "v", "i") },
		"POST /volumes/v/snapshots":                 func() { c.TakeSnapshot(ctx, "v") },
		"DELETE /volumes/v/snapshots?id=i":          func() { c.RemoveSnapshot(ctx, "v", "i") },
		`POST /backups {"Store":"","Key":null}`:     func() { c.KeepBackups(ctx, api.BackupSetting{}) },
		"DELETE /backups":                           func() { c.StopBackups(ctx) },
		"POST /backups/verify":                      func() { c.VerifyBackups(ctx, func(string) {}) },
		`POST /backups/take-over`:                   func() { c.TakeOver(ctx) },
		`POST /backups/schedule {"Every":0}`:        func() { c.ScheduleVerification(ctx, 0) },
		"POST /volumes/v/spare?id=i":                func() { c.SpareSnapshot(ctx, "v", "i") },

		`POST /webhooks/create {"Name":"ops","URL":"u","Type":""}`: func() {
			c.CreateWebhook(ctx, api.WebhookSpec{Name: "ops", URL: "u"})
		},
		"GET /volumes/v/set":          func() { c.VolumeSet(ctx, "v") },
		"POST /volumes/v/move?to=n":   func() { c.MoveVolume(ctx, "v", "n") },
		"DELETE /volumes/v/move":      func() { c.CancelMove(ctx, "v") },
		"POST /volumes/v/failover {}": func() { c.FailOver(ctx, "v", api.Failover{}) },

		`POST /volumes/create?node=n {"Name":"v"}`: func() {
			c.CreateVolume(ctx, "n", volume.CreateOptions{Name: "v"})
		},
		"POST /nodes/n/upgrade?drain-timeout=0s&sha256=s&timeout=5s": func() {
			c.Upgrade(ctx, "n", api.Upgrade{SHA256: "s", Timeout: 5 * time.Second})
		},
	} {
		call()
		if sent != want {
			t.Errorf("sent %s, want %s", sent, want)
		}
	}
	c.AddUser(ctx, access.Request{Name: "ada"})
	if !strings.HasPrefix(sent, `POST /access/create {"Name":"ada"`) {
		t.Errorf("sent %s", sent)
	}
	delete(missing, api.RouteRecordImage.String()) // only managers call it
	for route := range missing {
		if !strings.HasSuffix(route, api.RouteTaskGet.Path) { // the client's own tests have it
			t.Errorf("the client has no method for %s", route)
		}
	}
}
