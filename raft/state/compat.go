package state

// The levels of features, under the names that releases have exported. meshswarm itself asks package feature.
const (
	WebLevel         = 3 // sites
	DeployLevel      = 4 // readiness, the automatic order, sites on standby, the history of stacks
	PathsLevel       = 4 // Node.Paths and Node.Disk
	ProjectLevel     = 4 // the files of projects
	SiteOptionsLevel = 4 // what Site.NewOption names
	SwapLevel        = 4 // LabelSwap and LabelSwappiness
	UnreachableLevel = 4 // Task.Unreachable
	AdaptLevel       = 5 // snapshots that adapt to their cost, PostgreSQL's WAL
	BackupLevel      = 5 // volumes in the swarm's backup, a key for each VolumeSet
	GuardsLevel      = 5 // Site.Status, Site.MaxBody and WebSettings.ProxyProtocolFrom
	ReasonLevel      = 5 // the reasons and marks of messages
	RecordLevel      = 5 // Node.Records and LabelVolumePlacement
	RunLevel         = 5 // DeployRun and LabelProbe
	SeedLevel        = 5 // volumes that start with files
	StackLevel       = 5 // users who are limited to stacks, stopped stacks, Task.Deploy
)
