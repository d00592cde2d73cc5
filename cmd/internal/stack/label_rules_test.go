package stack

// labelRefusals are the rows about schedules, hooks, sites, egress lists and secrets as variables in the table of what
// managers refuse.
var labelRefusals = []struct{ refusal, line, says string }{
	{"a swap limit", `    deploy: {labels: {meshswarm.memory.swap: "0"}}`, "needs a memory limit"},
	{"invalid label %w", `    deploy: {labels: {meshswarm-stack.habits: all}}`, "must be empty"},
	{"invalid label %w", `    deploy: {labels: {meshswarm-stack.unnamed-generation: new}}`, "must be a number"},
	{"invalid label %w", `    deploy: {labels: {meshswarm-stack.beside-paths: a}}`, "must list"},
	{"invalid label %w", `    deploy: {labels: {meshswarm.volumes.placement: all}}`, "per-node"},
	{
		"service %s cannot run %d replicas",
		"    volumes: [\"vv:/var/lib/mysql\"]\n" +
			"    deploy: {replicas: 2, labels: {meshswarm.volumes.placement: shared}}\nvolumes: {vv: }", "one writer",
	},
	{"label %s is for jobs", `    deploy: {labels: {meshswarm.schedule.timeout: 1m}}`, "is for jobs with a schedule"},
	{"only a job can have a schedule", `    deploy: {labels: {meshswarm.schedule: "@daily"}}`, ""},
	{"invalid schedule", `    deploy: {mode: replicated-job, labels: {meshswarm.schedule: "0 25 * * *"}}`, ""},
	{"a job cannot have pre_start", "    pre_start: [{command: a}]\n    deploy: {mode: replicated-job}", ""},
	{"pre_start: image %q", `    pre_start: [{image: busy box}]`, `pre_start: image "busy box"`},
	{"pre_start: %w", `    pre_start: [{command: a, environment: {A: "{{.Task.Nope}}"}}]`, "invalid template"},
	{"label %s is empty: write HOST", `    deploy: {labels: {meshswarm.web: ""}}`, "is empty"},
	{
		"site %s: the service is in the network",
		"    network_mode: host\n    deploy: {labels: {meshswarm.web: \"a.example:80\"}}", `the network "host"`,
	},
	{"label %s has no effect on a container", `    labels: {meshswarm.egress: public}`, "write x-egress"},
	{"an egress list cannot be enforced", "    x-egress: []\n    network_mode: host", `in the network "host"`},
	{"secrets as variables", `    labels: {meshswarm.secrets.env: A=none}`, ""},
}
