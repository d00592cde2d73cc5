package service

import (
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/cli/opts/swarmopts"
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
	mounts                     opts.MountOpt
	networks                   opts.NetworkOpt
	secrets                    swarmopts.SecretOpt
	secretEnv                  opts.ListOpts
	configs                    swarmopts.ConfigOpt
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
		flags.List(&o.capAdd, "cap-add", "Capability that tasks get"),
		flags.List(&o.capDrop, "cap-drop", "Capability that tasks lose"),
		flags.Var(flags.WindowsOption("credential-spec"), "credential-spec", "Credential spec of Windows containers: "+
			"not supported"),
		flags.String(&o.endpointMode, "endpoint-mode",
			`What its name resolves to: "vip" (one address) or "dnsrr" (all tasks)`),
		flags.Var(&o.entrypoint, "entrypoint", "Command to run instead of the image's ENTRYPOINT"),
		flags.String(&o.health.cmd, "health-cmd", "Shell command that succeeds in a healthy task"),
		flags.Var(&o.health.interval, "health-interval", "Pause between health checks"),
		flags.Int(&o.health.retries, "health-retries", "How many checks in a row must fail for a task to be unhealthy"),
		flags.Var(&o.health.startInterval, "health-start-interval", "Pause between health checks while a task starts"),
		flags.Var(&o.health.startPeriod, "health-start-period",
			"How long failed checks do not count after a task's start"),
		flags.Var(&o.health.timeout, "health-timeout", "How long a health check may take"),
		flags.Bool(&o.health.none, "no-healthcheck", "Run no health check, not even the image's"),
		flags.String(&o.hostname, "hostname", "Host name in each task"),
		flags.Bool(&o.init, "init", "Run the command below a small init process"),
		flags.Var(flags.WindowsOption("string"), "isolation",
			"Isolation of Windows containers: only \"default\" is supported"),
		flags.Var(&o.limitCPU, "limit-cpu", "How many processors a task may use"),
		flags.Var(&o.limitMemory, "limit-memory", "How much memory a task may use"),
		flags.Int(&o.limitPids, "limit-pids", "How many processes a task may have; 0 for no limit"),
		flags.String(&o.logDriver, "log-driver", "Log driver of the tasks"),
		flags.List(&o.logOpts, "log-opt", "Option of the log driver (key=value)"),
		flags.Bool(&o.noResolveImage, "no-resolve-image", "Use the image's name as it is, without pinning its digest"),
		flags.Var(&o.maxConcurrent, "max-concurrent", "How many tasks of a job run at a time (default: all)"),
		flags.Int(&o.oomScoreAdj, "oom-score-adj",
			"How readily the kernel kills a task for memory, from -1000 to 1000"),
		flags.Uint(&o.maxPerNode, "replicas-max-per-node", "How many of the tasks one node may run; 0 for no limit"),
		flags.Bool(&o.readOnly, "read-only", "Let tasks write only to their mounts"),
		flags.Var(&o.reserveCPU, "reserve-cpu", "Processors to set aside for each task"),
		flags.Var(&o.reserveMemory, "reserve-memory", "Memory to set aside for each task"),
		flags.String(&o.restart.condition, "restart-condition",
			`Which ended tasks are replaced: "none", "on-failure" or "any" (default "any")`),
		flags.Var(&o.restart.delay, "restart-delay", "Pause before an ended task is replaced (default 5s)"),
		flags.Var(&o.restart.maxAttempts, "restart-max-attempts", "How often a task is replaced at most"),
		flags.Var(&o.restart.window, "restart-window", "Period in which --restart-max-attempts counts"),
		flags.List(&o.schedules, "schedule", `When a job runs: a cron line ("0 3 * * * timezone=UTC"), or "manual"`),
		flags.Duration(&o.runTimeout, "schedule-timeout", "How long a run of a scheduled job may take (default 6h)"),
		flags.Var(&o.stopGrace, "stop-grace-period", "How long a task has to stop before it is killed (default 10s)"),
		flags.String(&o.stopSignal, "stop-signal", "Signal that asks a task to end"),
		flags.Bool(&o.tty, "tty,t", "Run with a terminal"),
		flags.String(&o.user, "user,u", "User to run as (USER[:GROUP], names or numbers)"),
		flags.Bool(&o.registryAuth, "with-registry-auth", "Give the nodes your login for the image's registry"),
		flags.String(&o.workdir, "workdir,w", "Directory in which the command starts"),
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
		flags.Duration(&u.delay, u.flag("delay"), during+"pause before the next tasks are replaced"),
		flags.String(&u.failureAction, u.flag("failure-action"),
			during+"what follows when too many tasks fail: "+actions+` (default "pause")`),
		flags.Var(&u.maxFailureRatio, u.flag("max-failure-ratio"), during+"share of the tasks that may fail, 0 to 1"),
		flags.Duration(&u.monitor, u.flag("monitor"), during+"how long a new task's failure counts (default 5s)"),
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
		flags.Var(&o.configs, "config", "Config that tasks get as a file"),
		flags.List(&o.constraints, "constraint", "Condition for the nodes of the tasks (node.role==worker)"),
		flags.List(&o.containerLabels, "container-label", "Label of each task's container (key=value)"),
		flags.List(&o.dns, "dns", "Name server for names outside the swarm"),
		flags.List(&o.dnsOption, "dns-option", "Option in the tasks' resolv.conf"),
		flags.List(&o.dnsSearch, "dns-search", "Search domain in the tasks' resolv.conf"),
		flags.List(&o.env, "env,e", "Environment variable (NAME=VALUE)"),
		flags.List(&o.envFile, "env-file", "File with a NAME=VALUE in each line"),
		flags.List(&o.resources, "generic-resource", "Generic resource that each task needs (KIND=NUMBER)"),
		flags.List(&o.groups, "group", "Further group of the tasks' user"),
		flags.List(&o.hosts, "host", "Entry in the tasks' /etc/hosts (NAME:ADDRESS)"),
		flags.List(&o.labels, "label,l", "Label of the service (key=value)"),
		flags.String(&o.mode, "mode", `"replicated", "global" (a task on each node), "replicated-job" or "global-job"`),
		flags.Var(&o.mounts, "mount", "Volume, directory or tmpfs in each task (type=…,source=…,target=…)"),
		flags.String(&o.name, "name", "Name of the new service"),
		flags.Var(&o.networks, "network", "Network that the tasks join"),
		flags.Var(&o.prefs, "placement-pref", "Spread the tasks over the values of a label (spread=LABEL)"),
		flags.Var(&o.publish, "publish,p", "Port that the nodes open for the service (PUBLISHED:TARGET)"),
		flags.List(&o.web, "web", "Site that every node serves: "+webUsage),
		flags.Var(&o.secrets, "secret", "Secret that tasks get as a file"),
		flags.List(&o.secretEnv, "secret-env", "Secret that tasks get as a variable, too (VARIABLE=SECRET)"),
		flags.List(&o.sysctls, "sysctl", "Kernel setting in each task (key=value)"),
		flags.Var(&o.ulimits, "ulimit", "Resource limit of the tasks' processes (NAME=SOFT[:HARD])"),
	}
}

func (o *serviceOptions) updateFlags() []cli.Flag {
	rm := &o.remove
	return []cli.Flag{
		flags.Var(&o.updateArgs, "args", "New arguments of the tasks' command"),
		flags.Var(&o.configs, "config-add", "Give the tasks a config"),
		flags.List(&rm.configs, "config-rm", "Take a config away from the tasks"),
		flags.List(&o.constraints, "constraint-add", "Set a condition for the nodes of the tasks"),
		flags.List(&rm.constraints, "constraint-rm", "Drop this condition for the nodes"),
		flags.List(&o.containerLabels, "container-label-add", "Set a label of each task's container (key=value)"),
		flags.List(&rm.containerLabels, "container-label-rm", "Drop the containers' label with this key"),
		flags.List(&o.dns, "dns-add", "Use this name server for names outside the swarm"),
		flags.List(&rm.dns, "dns-rm", "Stop using this name server"),
		flags.List(&o.dnsOption, "dns-option-add", "Put an option into the tasks' resolv.conf"),
		flags.List(&rm.dnsOption, "dns-option-rm", "Take an option out of the tasks' resolv.conf"),
		flags.List(&o.dnsSearch, "dns-search-add", "Put a search domain into the tasks' resolv.conf"),
		flags.List(&rm.dnsSearch, "dns-search-rm", "Take a search domain out of the tasks' resolv.conf"),
		flags.List(&o.env, "env-add", "Set a variable (NAME=VALUE)"),
		flags.List(&rm.env, "env-rm", "Drop the variable with this name"),
		flags.Bool(&o.force, "force", "Replace the tasks also if nothing has changed"),
		flags.List(&o.resources, "generic-resource-add", "Set a generic resource that each task needs (KIND=NUMBER)"),
		flags.List(&rm.resources, "generic-resource-rm", "Drop the generic resource of this kind"),
		flags.List(&o.groups, "group-add", "Put the tasks' user into a further group"),
		flags.List(&rm.groups, "group-rm", "Take the tasks' user out of such a group"),
		flags.List(&o.hosts, "host-add", "Put an entry into the tasks' /etc/hosts (NAME:ADDRESS)"),
		flags.List(&rm.hosts, "host-rm", "Take an entry out of the tasks' /etc/hosts (NAME[:ADDRESS])"),
		flags.String(&o.image, "image", "New image of the tasks"),
		flags.List(&o.labels, "label-add", "Set a label of the service (key=value)"),
		flags.List(&rm.labels, "label-rm", "Drop the service's label with this key"),
		flags.Var(&o.mounts, "mount-add", "Set a mount (type=…,source=…,target=…)"),
		flags.List(&rm.mounts, "mount-rm", "Drop the mount at this path in the tasks"),
		flags.Var(&o.networks, "network-add", "Let the tasks join a network"),
		flags.List(&rm.networks, "network-rm", "Take the tasks out of a network"),
		flags.Var(&o.prefs, "placement-pref-add", "Spread the tasks over the values of a label (spread=LABEL)"),
		flags.Var(&rm.prefs, "placement-pref-rm", "Stop spreading over a label (spread=LABEL)"),
		flags.Var(&o.publish, "publish-add", "Open a port on the nodes (PUBLISHED:TARGET)"),
		flags.Var(&rm.publish, "publish-rm", "Close the ports that lead to this port of the tasks"),
		flags.List(&o.web, "web-add", "Add a site, or change it: "+webUsage),
		flags.List(&rm.web, "web-rm", "Take a site away (HOST[/PATH])"),
		flags.Bool(&o.rollBack, "rollback", "Undo the last update"),
		flags.Var(&o.secrets, "secret-add", "Give the tasks a secret"),
		flags.List(&o.secretEnv, "secret-env-add", "Give the tasks a secret as a variable, too (VARIABLE=SECRET)"),
		flags.List(&rm.secretEnv, "secret-env-rm", "Drop the variable with this name that has a secret"),
		flags.List(&rm.secrets, "secret-rm", "Take a secret away from the tasks"),
		flags.List(&o.sysctls, "sysctl-add", "Set a kernel setting in each task (key=value)"),
		flags.List(&rm.sysctls, "sysctl-rm", "Drop the kernel setting with this key"),
		flags.Var(&o.ulimits, "ulimit-add", "Set a resource limit (NAME=SOFT[:HARD])"),
		flags.List(&rm.ulimits, "ulimit-rm", "Drop the resource limit with this name"),
	}
}
