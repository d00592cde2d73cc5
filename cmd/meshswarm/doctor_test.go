package main

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// doctorSwarm has the answers of the manager m, by path. A number is the status of an error.
func doctorSwarm() map[string]any {
	const ofManager = `[{"Check":"clock","State":"ok","Found":"right"},{"Check":"node","State":"ok","Found":"manager"},
		{"Check":"managers","State":"ok","Found":"its view"}]`
	const ofWorker = `[{"Check":"disk","State":"limited","Found":"full","Fix":"free some"}]`
	return map[string]any{
		"/meshswarm/machine": `{"Hostname":"m"}`,
		"/meshswarm/peers":   `[{"ID":"id2","Hostname":"w"}]`,
		"/nodes": `[{"ID":"id2","Description":{"Hostname":"w"}},
			{"ID":"id1","Description":{"Hostname":"m"},"ManagerStatus":{"Reachability":"reachable"}}]`,
		"/meshswarm/nodes/self/doctor": ofManager,
		"/meshswarm/nodes/id1/doctor":  ofManager,
		"/meshswarm/nodes/m/doctor":    ofManager,
		"/meshswarm/nodes/id2/doctor":  ofWorker,
	}
}

// TestDoctorChecksNodes: with a swarm on other machines, no line is about the machine of the command.
func TestDoctorChecksNodes(t *testing.T) {
	const worker = "/meshswarm/nodes/id2/doctor"
	for name, c := range map[string]struct {
		args    string
		answers map[string]any
		role    string
		want    string // matches the output, with single spaces
		fails   bool
	}{
		"all": {want: `^\(swarm\) ok managers 1, of which 0 may be lost\nm ok node manager\nw limited disk full\n` +
			`w -> free some\n\nApply each fix on the machine .*\n.*doctor NODE.*\n$`},
		"one":      {args: "m", want: `^m ok clock right\nm ok node manager\nm ok managers its view\n$`},
		"self":     {args: "self", want: `^m ok clock right\n`},
		"JSON":     {args: "--format json", want: `"Node": "m",\n "Check": "clock"`},
		"no node":  {args: "x", want: `not found|Not Found`, fails: true},
		"a worker": {role: "worker", want: `^\(swarm\) limited nodes only m is checked.*\n.*\nm ok clock right\n`},
		"no leader": {
			answers: map[string]any{"/nodes": 503}, fails: true,
			want: `^\(swarm\) broken managers .*\n.* run on m: .*\nm ok node manager\nw limited disk full\n`,
		},
		"an old node":   {answers: map[string]any{worker: 501}, want: `\nw limited node not checked: .* too old\n`},
		"a viewer":      {answers: map[string]any{worker: 403}, want: `\nw limited node not checked: only an admin`},
		"a silent node": {answers: map[string]any{worker: 503}, want: `\nw broken node not checked: `, fails: true},
		"equal names": {
			answers: map[string]any{"/nodes": `[{"ID":"id1","Description":{"Hostname":"vm"}},
				{"ID":"id2","Description":{"Hostname":"vm"}}]`},
			want: `\nvm \(id1\) ok node manager\nvm \(id2\) limited disk`,
		},
		"a node speaks only for itself": {
			answers: map[string]any{worker: `[{"Node":"m","Check":"disk","State":"x\nm","Found":"a\u001b\nm\tok"}]`},
			want:    `\nw broken disk a m ok\n`, fails: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			answers := doctorSwarm()
			maps.Copy(answers, c.answers)
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Api-Version", "1.51")
				w.Header().Set("Swarm", "active/"+cmp.Or(c.role, "manager"))
				switch answer := answers[strings.TrimPrefix(r.URL.Path, "/v1.51")].(type) {
				case string:
					fmt.Fprint(w, answer)
				case int:
					w.WriteHeader(answer)
				default:
					if r.URL.Path != "/_ping" {
						http.NotFound(w, r)
					}
				}
			}))
			defer node.Close()
			var out strings.Builder
			words := strings.Fields("meshswarm -H tcp://" + node.Listener.Addr().String() + " doctor " + c.args)
			p := &command.Program{Out: &out, Err: &out, Commands: commands(nil)}
			err := p.Run(t.Context(), words)
			if err != nil {
				out.WriteString(p.DescribeError(err))
			}
			got := regexp.MustCompile(` +`).ReplaceAllString(out.String(), " ")
			if (err != nil) != c.fails || !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("%v; want %s in:\n%s", err, c.want, &out)
			}
		})
	}
}
