package project

import (
	"os"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

func TestNoteOfCapabilities(t *testing.T) {
	const gets, may = "service a gets them for /d", "service a may get them for /d"
	const own, writes = "image: root, user: '1000:1000', ", "volumes: [/srv/readable:/d]"
	paths := map[string]state.PathInfo{
		"/srv/readable": {Exists: true, ClosedToWriters: true},
		"/srv/private":  {Exists: true, ClosedToWriters: true, ClosedToReaders: true},
		"/srv/open":     {Exists: true},
		"/srv/missing":  {Creatable: true},
	}
	users := map[string]string{"root": "", "named": "node", "numbered": "1000:1000"}
	for name, c := range map[string]struct {
		service, want string
		noRange       bool
	}{
		"the account's UID":    {service: own + writes, want: gets},
		"a node without range": {service: own + writes, noRange: true},
		"another node":         {service: own + writes + ", deploy: {placement: {constraints: [node.hostname==x]}}"},
		"read-only":            {service: own + "volumes: ['/srv/readable:/d:ro']"},
		"private, read-only":   {service: own + "volumes: ['/srv/private:/d:ro']", want: gets},
		"open to all":          {service: own + "volumes: [/srv/open:/d]"},
		"a new directory":      {service: own + "volumes: [/srv/missing:/d]", want: gets},
		"a volume":             {service: own + "volumes: [/d]"},
		"dropped":              {service: own + writes + ", cap_drop: [ALL]"},
		"added again":          {service: own + writes + ", cap_drop: [ALL], cap_add: [DAC_OVERRIDE]", want: gets},
		"perhaps root's group": {service: "image: root, user: '1000', " + writes, want: may},
		"an image of root":     {service: "image: root, " + writes},
		"root, by the service": {service: "image: new, user: root, " + writes},
		"the image's UID":      {service: "image: numbered, " + writes, want: gets},
		"the image's name":     {service: "image: named, " + writes, want: may},
		"an unknown image":     {service: "image: new, " + writes, want: may},
		"another UID":          {service: "image: root, user: '7:7', " + writes, want: may},
		"that UID, read-only":  {service: "image: root, user: '7:7', volumes: ['/srv/private:/d:ro']"},
		"the label": {
			service: "image: root, user: '7:7', labels: [meshswarm.owner=7], " + writes, want: gets,
		},
	} {
		t.Run(name, func(t *testing.T) {
			file := t.TempDir() + "/c.yml"
			if err := os.WriteFile(file, []byte("services: {a: {"+c.service+"}}"), 0o600); err != nil {
				t.Fatal(err)
			}
			var report Report
			var refused error
			adapt := func(p *compose.Project) {
				s := deploy{}.swarm(p, nil)
				n := &s.Nodes[1]
				n.Paths, n.ImageUsers = paths, map[string]string{}
				for _, image := range s.question(p).Images {
					if user, has := users[image]; has {
						n.ImageUsers[image] = user
					}
				}
				if !c.noRange {
					n.RangeAccount = 1000
				}
				report, refused = Adapt(p, s)
			}
			from := compose.Source{Files: []string{file}, Stack: "s", Rules: validate.Rules{}, Adapt: adapt}
			if _, err := compose.Load(t.Context(), from); err != nil || refused != nil {
				t.Fatal(err, refused)
			}
			got := strings.Join(report.Notes, "\n")
			if !strings.Contains(got, c.want) || (c.want == "" && got != "") {
				t.Errorf("notes: %q, want %q", got, c.want)
			}
		})
	}
}
