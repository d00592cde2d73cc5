package stack

// withVolume ends a Compose file whose last service mounts a volume.
const withVolume = "\n    volumes: [\"vol:/v\"]\nvolumes: {vol: }"

// copyRefusals are the rows about copies of volumes in the table of what managers refuse.
var copyRefusals = []struct{ refusal, line, says string }{
	{"invalid %w", `    x-copies: many`, "is not a number"},
	{"invalid label %s: %w", `    x-copies: {keep: all}`, "is not a retention"},
	{"unknown label %s: for volumes", `    deploy: {labels: {meshswarm.volumes.copy: "1"}}`, ".copies"},
	{"invalid label %w", `    deploy: {labels: {meshswarm.volumes.backup.media: "true"}}`, "/media"},
	{"invalid label %w", `    deploy: {labels: {meshswarm.update.snapshot: "no"}}`, `"optional"`},
	{"the service asks for copies", "    x-copies: 1\n    volumes: [\"/srv/data:/data\"]", ""},
	{"a global service cannot have copies", "    x-copies: 1\n    deploy: {mode: global}" + withVolume, ""},
	{
		"label %s lets a task start",
		"    x-copies: 1\n    deploy: {labels: {meshswarm.volumes.wait: 1m}}" + withVolume, "with an empty volume",
	},
	{
		"label %s: in the network", "    x-copies: {failover: 30s}\n    network_mode: host" + withVolume,
		"network host",
	},
	{
		"volume %s cannot have copies, because its name",
		"    x-copies: 1\n    volumes: [\"vol:/v\"]\nvolumes: {vol: {name: \"v-{{.Node.ID}}\"}}",
		"changes with the task",
	},
	{
		"volume %s cannot have copies, because several",
		"    x-copies: 1\n    deploy: {replicas: 2, labels: {meshswarm.volumes.placement: per-node}}" + withVolume,
		"shop_vol-{{.Task.Slot}}",
	},
}
