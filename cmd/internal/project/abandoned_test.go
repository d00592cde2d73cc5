package project

import "testing"

func TestAbandonedVolumes(t *testing.T) {
	const (
		anew    = "a: {image: i, deploy: {labels: [meshswarm-stack.replace-volume=/d]}, volumes: ["
		refusal = "error: c.yml:2: service a: "
	)
	plain := deploy{services: a("'./old:/x'")}
	seeded := deploy{files: "old/a=x", services: a(long("./old", "copy"))}
	source := deploy{services: a("'.:/d'")}

	for name, c := range map[string]adaptation{
		"a path and its target are renamed": {before: plain, now: deploy{services: a("'./new:/d'")},
			want: []string{refusal + "./new: it gets a new volume", "stack stop s && meshswarm volume export s_old",
				"`meshswarm volume create s_new`"}},
		"after that remedy": {before: plain, now: deploy{volumes: "s_new", services: a("'./new:/d'")},
			want: []string{"a: s_new@/d;"}},
		"by a deployer": {before: plain, now: deploy{deployer: true, services: a("'./new:/d'")},
			want: []string{"write the old path again, or have an admin take", "otherwise add the label"}},
		"after the deployer's remedy": {before: plain, now: deploy{deployer: true, services: anew + "'./new:/d']}"},
			want: []string{"a: s_new@/d;"}},
		"after stack rm": {now: deploy{labelled: "./old", services: a("'./new:/d'")},
			want: []string{refusal, "with `meshswarm volume export s_old"}},
		"a path was given up earlier": {before: deploy{services: a("")},
			now: deploy{labelled: "./old", services: a("'./new:/d'")}, want: []string{"a: s_new@/d;"}},
		"an inactive profile has it": {before: plain,
			now:  deploy{services: "a: {image: i, profiles: [p], volumes: ['./old:/x']}" + b("'./new:/d'")},
			want: []string{"b: s_new@/d;"}},
		"it only loses its mount": {before: plain, now: deploy{services: a("")}, want: []string{"a:;"}},

		"a path with x-mount is renamed": {before: seeded,
			now:  deploy{files: "new/a=x", changed: "s_old/up", services: a(long("./new", "copy"))},
			want: []string{refusal, "has its data at /d", "label meshswarm-stack.replace-volume=/d"}},
		"and has the label": {before: seeded,
			now:  deploy{files: "new/a=x", changed: "s_old/up", services: anew + long("./new", "copy") + "]}"},
			want: []string{"a: s_new[./ a]@/d;"}},
		"no task has written": {before: seeded, now: deploy{files: "new/a=x", services: a("'./new:/y'")},
			want: []string{"a: s_new[./ a]@/y;"}},

		"omitted after a write": {before: source, now: deploy{changed: "s_project/db", services: a(long(".", "omit"))},
			want: []string{refusal, "no longer sees", "label meshswarm-stack.replace-volume=/d"}},
		"omitted with the label": {before: source,
			now: deploy{changed: "s_project/db", services: anew + long(".", "omit") + "]}"}, want: []string{"a:;"}},
		"omitted before a write": {before: source, now: deploy{services: a(long(".", "omit"))}, want: []string{"a:;"}},
	} {
		t.Run(name, c.check)
	}
}
