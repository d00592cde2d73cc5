package health

// Code is the type of a problem. Scripts and tests decide by it, so a code keeps its value when texts are reworded.
type Code string

// The problems of the swarm.
const (
	CodeNoLeader      Code = "no-leader"
	CodeQuorumAtRisk  Code = "quorum-at-risk" // a manager is lost, and the next would be one too many
	CodeTwoManagers   Code = "two-managers"
	CodeElections     Code = "elections" // leaders change all the time
	CodeLostChanges   Code = "lost-changes"
	CodeMetrics       Code = "metrics"
	CodeDeployFailed  Code = "deploy-failed"
	CodeSubnetOverlap Code = "subnet-overlap"
	CodeUserExpires   Code = "user-expires"
	CodeWebhook       Code = "webhook"
	CodeBackup        Code = "backup"     // the off-site backup is missing or fails
	CodeBackupGap     Code = "backup-gap" // the off-site backup lacks something
	CodeRehearsal     Code = "rehearsal"
	CodeTakeOver      Code = "take-over" // it is not settled which swarm owns the backups
)

// The problems of nodes.
const (
	CodeNodeDown       Code = "node-down"     // the leader does not hear from it
	CodeNodeUnusable   Code = "node-unusable" // it is up, and cannot start tasks
	CodeNodeInactive   Code = "node-inactive" // it is drained or paused
	CodeNodeCloned     Code = "node-cloned"
	CodeDamaged        Code = "damaged" // a record or an image
	CodeDiskFails      Code = "disk-fails"
	CodeDiskSpace      Code = "disk-space"
	CodeSlowDisk       Code = "slow-disk"
	CodeMemory         Code = "memory"
	CodeProcessor      Code = "processor"
	CodeClock          Code = "clock"
	CodeNoBoot         Code = "no-boot"
	CodeShutdown       Code = "shutdown" // a shutdown of its machine would not wait long enough
	CodeLogs           Code = "logs"
	CodeLoneImage      Code = "lone-image"
	CodeTrafficBudget  Code = "traffic-budget"
	CodeWebPort        Code = "web-port"        // a port for sites is in use
	CodePrivilegedPort Code = "privileged-port" // its account may not open a port for sites
	CodeLoadBalancer   Code = "load-balancer"
)

// The problems of services and their sites.
const (
	CodeTasksMissing  Code = "tasks-missing"
	CodeTaskFailed    Code = "task-failed"  // recently, and it has been replaced
	CodeTaskTrouble   Code = "task-trouble" // a task runs, and has an error
	CodeUpdate        Code = "update"       // it is in progress, has stopped, or was rolled back
	CodeCronRun       Code = "cron-run"
	CodePreStop       Code = "pre-stop"
	CodeOptionIgnored Code = "option-ignored" // a node cannot apply an option or a ulimit
	CodeDevice        Code = "device"
	CodeFixedAddress  Code = "fixed-address" // something else still has it
	CodeRegistryLogin Code = "registry-login"
	CodeRefusals      Code = "refusals" // it refuses connections
	CodeMachinePort   Code = "machine-port"
	CodeKeptAwake     Code = "kept-awake"
	CodeFilesLeft     Code = "files-left" // files outside named volumes do not follow their task
	CodeSiteFails     Code = "site-fails"
	CodeSiteAuth      Code = "site-auth" // its guard does not work
	CodeSiteOpen      Code = "site-open" // it lacks a guard that it would get today
	CodePortOpen      Code = "port-open" // a published port bypasses a site's guard
	CodeSiteKeys      Code = "site-keys" // few nodes have the keys of the certificates
	CodeCertificate   Code = "certificate"
	CodeDNSRecord     Code = "dns-record"
)

// The problems of volumes.
const (
	CodeVolumeDuplicate Code = "volume-duplicate"
	CodeVolumeHolder    Code = "volume-holder"   // its node is lost or fenced, or it changes nodes
	CodeVolumeCopy      Code = "volume-copy"     // its snapshots, or their copies
	CodeVolumeFailover  Code = "volume-failover" // it has failed over
	CodeVolumeLeftover  Code = "volume-leftover" // a fork, or data on a former holder
)
