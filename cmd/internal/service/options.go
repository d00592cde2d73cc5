package service

import (
	"time"

	"github.com/docker/cli/opts"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

const detachUsage = "Do not wait until the tasks run"

// serviceOptions are the values of the flags of service create and service update.
type serviceOptions struct {
	image string
	args  []string

	detach, quiet  bool
	noResolveImage bool
	registryAuth   bool

	name, mode                 string
	replicas, maxConcurrent    flags.UintOption
	hostname, workdir, user    string
	entrypoint, updateArgs     flags.WordsOption
	stopSignal                 string
	stopGrace                  opts.DurationOpt
	tty, readOnly, init        bool
	oomScoreAdj                int64
	env, envFile               opts.ListOpts
	labels, containerLabels    opts.ListOpts
	groups, hosts, constraints opts.ListOpts
	prefs                      placementPrefs
	resources                  opts.ListOpts
	dns, dnsSearch, dnsOption  opts.ListOpts
	maxPerNode                 uint64
	sysctls, capAdd, capDrop   opts.ListOpts
	ulimits                    opts.UlimitOpt
	mounts                     flags.MountOption
	networks                   opts.NetworkOpt
	secrets                    flags.SecretOption
	secretEnv                  opts.ListOpts
	configs                    flags.ConfigOption
	publish                    publishOption
	web                        opts.ListOpts
	endpointMode               string
	limitCPU, reserveCPU       opts.NanoCPUs
	limitMemory, reserveMemory opts.MemBytes
	limitPids                  int64
	logDriver                  string
	logOpts                    opts.ListOpts
	restart                    restartOptions
	update, rollback           updateOptions
	health                     healthOptions
	schedules                  opts.ListOpts
	runTimeout                 time.Duration
	force, rollBack            bool
	remove                     removals
}

type restartOptions struct {
	condition     string
	delay, window opts.DurationOpt
	maxAttempts   flags.UintOption
}

// updateOptions are the --update-* flags, or if kind is "rollback", the --rollback-* flags.
type updateOptions struct {
	kind            string
	parallelism     uint64
	delay, monitor  time.Duration
	failureAction   string
	maxFailureRatio flags.FloatOption
	order           string
}

type healthOptions struct {
	cmd                                           string
	interval, timeout, startPeriod, startInterval opts.PositiveDurationOpt
	retries                                       int64
	none                                          bool
}

// removals are the values of the --*-rm flags of service update.
type removals struct {
	env, labels, containerLabels opts.ListOpts
	groups, hosts, mounts        opts.ListOpts
	constraints, resources       opts.ListOpts
	prefs                        placementPrefs
	dns, dnsSearch, dnsOption    opts.ListOpts
	sysctls, ulimits, networks   opts.ListOpts
	secrets, configs, secretEnv  opts.ListOpts
	publish                      publishOption
	web                          opts.ListOpts
}

func newServiceOptions() *serviceOptions {
	plain := func() opts.ListOpts { return opts.NewListOpts(nil) }
	return &serviceOptions{
		mode:            "replicated",
		endpointMode:    "vip",
		update:          updateOptions{kind: "update", parallelism: 1},
		rollback:        updateOptions{kind: "rollback", parallelism: 1},
		env:             opts.NewListOpts(opts.ValidateEnv),
		schedules:       plain(),
		envFile:         plain(),
		labels:          opts.NewListOpts(opts.ValidateLabel),
		containerLabels: opts.NewListOpts(opts.ValidateLabel),
		groups:          plain(),
		constraints:     plain(),
		resources:       command.NewResourceList(),
		hosts:           opts.NewListOpts(opts.ValidateExtraHost),
		dns:             opts.NewListOpts(opts.ValidateIPAddress),
		dnsSearch:       opts.NewListOpts(opts.ValidateDNSSearch),
		dnsOption:       plain(),
		web:             plain(),
		sysctls:         plain(),
		secretEnv:       plain(),
		capAdd:          plain(),
		capDrop:         plain(),
		ulimits:         *opts.NewUlimitOpt(nil),
		logOpts:         opts.NewListOpts(opts.ValidateEnv),
		remove: removals{
			env: plain(), labels: plain(), containerLabels: plain(), groups: plain(), hosts: plain(), mounts: plain(),
			constraints: plain(), resources: plain(), secrets: plain(), configs: plain(), secretEnv: plain(),
			dns: plain(), dnsSearch: plain(), dnsOption: plain(), sysctls: plain(), ulimits: plain(), networks: plain(),
			web: plain(),
		},
	}
}

// commonFlags are the flags that create and update share, grouped, and alphabetical in each group.
func (o *serviceOptions) commonFlags() []cli.Flag {
	flags := []cli.Flag{
		flags.Bool(&o.detach, "detach,d", detachUsage),
		flags.Bool(&o.quiet, "quiet,q", "Print no progress"),
		flags.Var(&o.replicas, "replicas", "How many tasks to run"),
		flags.List(&o.capAdd, "cap-add", "Linux capability to add"),
		flags.List(&o.capDrop, "cap-drop", "Linux capability to drop"),
		flags.Var(flags.WindowsOption("credential-spec"), "credential-spec", "Credential spec of Windows containers: "+
			"not supported"),
		flags.String(&o.endpointMode, "endpoint-mode",
			`What the service's name resolves to: "vip" (one address) or "dnsrr" (all tasks)`),
		flags.Var(&o.entrypoint, "entrypoint", "Command to run instead of the image's ENTRYPOINT"),
		flags.String(&o.health.cmd, "health-cmd", "Shell command of the health check"),
		flags.Var(&o.health.interval, "health-interval", "Time between health checks"),
		flags.Int(&o.health.retries, "health-retries", "How many checks in a row must fail for a task to be unhealthy"),
		flags.Var(&o.health.startInterval, "health-start-interval", "Time between health checks while a task starts"),
		flags.Var(&o.health.startPeriod, "health-start-period",
			"Time after a task starts during which failed checks do not count"),
		flags.Var(&o.health.timeout, "health-timeout", "How long a health check may take"),
		flags.Bool(&o.health.none, "no-healthcheck", "Disable health checks, including the image's"),
		flags.String(&o.hostname, "hostname", "Hostname of each task"),
		flags.Bool(&o.init, "init", "Run the command under a small init process"),
		flags.Var(flags.WindowsOption("string"), "isolation",
			"Isolation of Windows containers: only \"default\" is supported"),
		flags.Var(&o.limitCPU, "limit-cpu", "How many CPUs a task may use"),
		flags.Var(&o.limitMemory, "limit-memory", "How much memory a task may use"),
		flags.Int(&o.limitPids, "limit-pids", "How many processes a task may have; 0 for no limit"),
		flags.String(&o.logDriver, "log-driver", "Log driver of the tasks"),
		flags.List(&o.logOpts, "log-opt", "Option of the log driver (key=value)"),
		flags.Bool(&o.noResolveImage, "no-resolve-image", "Use the image's name as it is, without pinning its digest"),
		flags.Var(&o.maxConcurrent, "max-concurrent", "How many tasks of a job run at a time (default: all)"),
		flags.Int(&o.oomScoreAdj, "oom-score-adj",
			"How readily the kernel kills a task when memory runs out, from -1000 to 1000"),
		flags.Uint(&o.maxPerNode, "replicas-max-per-node", "How many of the tasks one node may run; 0 for no limit"),
		flags.Bool(&o.readOnly, "read-only", "Mount the root file system read-only"),
		flags.Var(&o.reserveCPU, "reserve-cpu", "CPUs to reserve for each task"),
		flags.Var(&o.reserveMemory, "reserve-memory", "Memory to reserve for each task"),
		flags.String(&o.restart.condition, "restart-condition",
			`When to restart a task that exits: "none", "on-failure" or "any" (default "any")`),
		flags.Var(&o.restart.delay, "restart-delay", "Delay before a task is restarted (default 5s)"),
		flags.Var(&o.restart.maxAttempts, "restart-max-attempts", "Maximum number of restarts of a task"),
		flags.Var(&o.restart.window, "restart-window", "Period in which --restart-max-attempts counts"),
		flags.List(&o.schedules,
			"schedule", `When a job runs: a cron expression ("0 3 * * * timezone=UTC"), or "manual"`),
		flags.Duration(&o.runTimeout, "schedule-timeout", "How long a run of a scheduled job may take (default 6h)"),
		flags.Var(&o.stopGrace, "stop-grace-period", "How long a task has to stop before it is killed (default 10s)"),
		flags.String(&o.stopSignal, "stop-signal", "Signal that stops a task"),
		flags.Bool(&o.tty, "tty,t", "Allocate a terminal"),
		flags.String(&o.user, "user,u", "User to run as (USER[:GROUP], names or numbers)"),
		flags.Bool(&o.registryAuth, "with-registry-auth", "Give the nodes your login for the image's registry"),
		flags.String(&o.workdir, "workdir,w", "Working directory of the command"),
	}
	flags = append(flags, o.update.flags(`"pause", "continue", "rollback"`)...)
	return append(flags, o.rollback.flags(`"pause", "continue"`)...)
}

// flags are --update-delay and so on, or --rollback-delay and so on.
func (u *updateOptions) flags(actions string) []cli.Flag {
	during := "In updates, "
	if u.kind == "rollback" {
		during = "In rollbacks, "
	}
	return []cli.Flag{
		flags.Duration(&u.delay, u.flag("delay"), during+"delay before the next tasks are replaced"),
		flags.String(&u.failureAction, u.flag("failure-action"),
			during+"what to do when too many tasks fail: "+actions+` (default "pause")`),
		flags.Var(&u.maxFailureRatio, u.flag("max-failure-ratio"), during+"fraction of the tasks that may fail, 0 "+
			"to 1"),
		flags.Duration(&u.monitor, u.flag("monitor"), during+"how long to watch each new task for failure (default "+
			"5s)"),
		flags.String(&u.order, u.flag("order"),
			during+`"start-first" starts a new task before the old one stops (default "stop-first")`),
		flags.Uint(&u.parallelism, u.flag("parallelism"), during+"how many tasks are replaced at a time; 0 for all"),
	}
}

func (u *updateOptions) flag(name string) string { return u.kind + "-" + name }

// flagNames are the names of these flags.
func (u *updateOptions) flagNames() []string {
	var names []string
	for _, name := range []string{"delay", "failure-action", "max-failure-ratio", "monitor", "order", "parallelism"} {
		names = append(names, u.flag(name))
	}
	return names
}

func (o *serviceOptions) createFlags() []cli.Flag {
	return []cli.Flag{
		flags.Var(&o.configs, "config", "Config to mount as a file"),
		flags.List(&o.constraints, "constraint", "Placement constraint (node.role==worker)"),
		flags.List(&o.containerLabels, "container-label", "Label of each task's container (key=value)"),
		flags.List(&o.dns, "dns", "Name server for names outside the swarm"),
		flags.List(&o.dnsOption, "dns-option", "Option in the tasks' resolv.conf"),
		flags.List(&o.dnsSearch, "dns-search", "Search domain in the tasks' resolv.conf"),
		flags.List(&o.env, "env,e", "Environment variable (NAME=VALUE)"),
		flags.List(&o.envFile, "env-file", "File of environment variables, one NAME=VALUE per line"),
		flags.List(&o.resources, "generic-resource", "Generic resource that each task needs (KIND=NUMBER)"),
		flags.List(&o.groups, "group", "Supplementary group of the tasks' user"),
		flags.List(&o.hosts, "host", "Entry in the tasks' /etc/hosts (NAME:ADDRESS)"),
		flags.List(&o.labels, "label,l", "Label of the service (key=value)"),
		flags.String(&o.mode, "mode", `"replicated", "global" (a task on each node), "replicated-job" or "global-job"`),
		flags.Var(&o.mounts, "mount", "Volume, directory or tmpfs in each task (type=…,source=…,target=…)"),
		flags.String(&o.name, "name", "Name of the new service"),
		flags.Var(&o.networks, "network", "Network that the tasks join"),
		flags.Var(&o.prefs, "placement-pref", "Spread the tasks over the values of a label (spread=LABEL)"),
		flags.Var(&o.publish, "publish,p", "Port to publish on the nodes (PUBLISHED:TARGET)"),
		flags.List(&o.web, "web", "Site that every node serves: "+webUsage),
		flags.Var(&o.secrets, "secret", "Secret to mount as a file"),
		flags.List(&o.secretEnv, "secret-env", "Secret to also pass as an environment variable (VARIABLE=SECRET)"),
		flags.List(&o.sysctls, "sysctl", "Kernel setting in each task (key=value)"),
		flags.Var(&o.ulimits, "ulimit", "Resource limit of the tasks' processes (NAME=SOFT[:HARD])"),
	}
}

func (o *serviceOptions) updateFlags() []cli.Flag {
	rm := &o.remove
	return []cli.Flag{
		flags.Var(&o.updateArgs, "args", "New arguments of the tasks' command"),
		flags.Var(&o.configs, "config-add", "Add a config"),
		flags.List(&rm.configs, "config-rm", "Remove a config"),
		flags.List(&o.constraints, "constraint-add", "Add a placement constraint"),
		flags.List(&rm.constraints, "constraint-rm", "Remove a placement constraint"),
		flags.List(&o.containerLabels, "container-label-add", "Set a label of each task's container (key=value)"),
		flags.List(&rm.containerLabels, "container-label-rm", "Remove the container label with this key"),
		flags.List(&o.dns, "dns-add", "Use this name server for names outside the swarm"),
		flags.List(&rm.dns, "dns-rm", "Stop using this name server"),
		flags.List(&o.dnsOption, "dns-option-add", "Add an option to the tasks' resolv.conf"),
		flags.List(&rm.dnsOption, "dns-option-rm", "Remove an option from the tasks' resolv.conf"),
		flags.List(&o.dnsSearch, "dns-search-add", "Add a search domain to the tasks' resolv.conf"),
		flags.List(&rm.dnsSearch, "dns-search-rm", "Remove a search domain from the tasks' resolv.conf"),
		flags.List(&o.env, "env-add", "Set an environment variable (NAME=VALUE)"),
		flags.List(&rm.env, "env-rm", "Remove the environment variable with this name"),
		flags.Bool(&o.force, "force", "Replace the tasks even if nothing has changed"),
		flags.List(&o.resources, "generic-resource-add", "Set a generic resource that each task needs (KIND=NUMBER)"),
		flags.List(&rm.resources, "generic-resource-rm", "Remove the generic resource of this kind"),
		flags.List(&o.groups, "group-add", "Add a supplementary group to the tasks' user"),
		flags.List(&rm.groups, "group-rm", "Remove a supplementary group from the tasks' user"),
		flags.List(&o.hosts, "host-add", "Add an entry to the tasks' /etc/hosts (NAME:ADDRESS)"),
		flags.List(&rm.hosts, "host-rm", "Remove an entry from the tasks' /etc/hosts (NAME[:ADDRESS])"),
		flags.String(&o.image, "image", "New image of the tasks"),
		flags.List(&o.labels, "label-add", "Set a label of the service (key=value)"),
		flags.List(&rm.labels, "label-rm", "Remove the service label with this key"),
		flags.Var(&o.mounts, "mount-add", "Set a mount (type=…,source=…,target=…)"),
		flags.List(&rm.mounts, "mount-rm", "Remove the mount with this target path"),
		flags.Var(&o.networks, "network-add", "Attach the tasks to a network"),
		flags.List(&rm.networks, "network-rm", "Detach the tasks from a network"),
		flags.Var(&o.prefs, "placement-pref-add", "Spread the tasks over the values of a label (spread=LABEL)"),
		flags.Var(&rm.prefs, "placement-pref-rm", "Stop spreading over a label (spread=LABEL)"),
		flags.Var(&o.publish, "publish-add", "Publish a port on the nodes (PUBLISHED:TARGET)"),
		flags.Var(&rm.publish, "publish-rm", "Unpublish the ports with this target port"),
		flags.List(&o.web, "web-add", "Add a site, or change it: "+webUsage),
		flags.List(&rm.web, "web-rm", "Remove a site (HOST[/PATH])"),
		flags.Bool(&o.rollBack, "rollback", "Undo the last update"),
		flags.Var(&o.secrets, "secret-add", "Add a secret"),
		flags.List(&o.secretEnv, "secret-env-add",
			"Add a secret, and also pass it as an environment variable (VARIABLE=SECRET)"),
		flags.List(&rm.secretEnv, "secret-env-rm", "Stop passing a secret in this environment variable"),
		flags.List(&rm.secrets, "secret-rm", "Remove a secret"),
		flags.List(&o.sysctls, "sysctl-add", "Set a kernel setting in each task (key=value)"),
		flags.List(&rm.sysctls, "sysctl-rm", "Remove the kernel setting with this key"),
		flags.Var(&o.ulimits, "ulimit-add", "Set a resource limit (NAME=SOFT[:HARD])"),
		flags.List(&rm.ulimits, "ulimit-rm", "Remove the resource limit with this name"),
	}
}
