package site

import (
	"testing"
	"testing/synctest"

	"github.com/meshswarm/meshswarm/agent/logs"
)

func TestRecords(t *testing.T) {
	for name, c := range map[string]struct {
		site, path string
		noTask     bool
		refuses    bool
		want       string
	}{
		"a success": {site: "a.test:80", path: "/"},
		"a task's error": {
			site: "a.test:80", path: "/error?token=x", want: "500 POST a.test/error dur=0ms task=t reason=task",
		},
		"a crash": {
			site: "a.test:80", path: "/crash", want: "502 POST a.test/crash dur=0ms task=t reason=no-answer",
		},
		"no task": {
			site: "a.test:80", path: "/%1b%0a", noTask: true, want: "503 POST a.test/%1b%0a dur=0ms reason=no-task",
		},
		"a wrong port": {
			site: "a.test:81", path: "/", refuses: true,
			want: "502 POST a.test/ dur=3025ms task=t reason=starting port=81",
		},
		"a fixed status":   {site: "a.test,status=503", path: "/"},
		"an unknown route": {site: "b.test:80,log", path: "/"},
		"a timeout": {
			site: "a.test:80,timeout=2s", path: "/report",
			want: "504 POST a.test/report dur=2000ms task=t reason=timeout",
		},
		"a success with log": {
			site: "a.test:80,log", path: "/?token=x", want: "200 POST a.test/ dur=0ms task=t client=127.0.0.1 bytes=1",
		},
		"a fixed status with log": {
			site: "a.test,status=503,log", path: "/",
			want: "503 POST a.test/ dur=0ms reason=fixed-status client=127.0.0.1 bytes=24",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
				got := ""
				n.cfg.Record = func(site logs.Source, r logs.Request) {
					got += string(r.AppendLine(nil))
					if site != (logs.Source{Stack: "shop", Service: "shop_web", ServiceID: "s", Site: "a.test"}) {
						t.Errorf("the source is %+v", site)
					}
				}
				n.sites("s", c.site)
				service := n.a.Services["s"]
				service.Stack, service.Name = "shop", "shop_web"
				n.a.Services["s"] = service
				n.Assign(n.a)
				switch {
				case c.refuses:
					n.task("s", "t", nil)
				case !c.noTask:
					n.task("s", "t", reporting("t"))
				}
				n.do("POST", "https://a.test"+c.path, nil, "Cookie", "secret")
				synctest.Wait()
				if got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}
