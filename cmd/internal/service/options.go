package service

import (
	"fmt"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/cli/opts/swarmopts"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

const detachUsage = "Exit immediately instead of waiting for the service to converge"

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
	configs                    swarmopts.ConfigOpt
	publish                    publishOption
	endpointMode               string
	limitCPU, reserveCPU       opts.NanoCPUs
	limitMemory, reserveMemory opts.MemBytes
	limitPids                  int64
	logDriver                  string
	logOpts                    opts.ListOpts
	restart                    restartOptions
	update, rollback           updateOptions
	health                     healthOptions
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
	secrets, configs             opts.ListOpts
	publish                      publishOption
}

func newServiceOptions() *serviceOptions {
	plain := func() opts.ListOpts { return opts.NewListOpts(nil) }
	return &serviceOptions{
		mode:            "replicated",
		endpointMode:    "vip",
		update:          updateOptions{kind: "update", parallelism: 1},
		rollback:        updateOptions{kind: "rollback", parallelism: 1},
		env:             opts.NewListOpts(opts.ValidateEnv),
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
		sysctls:         plain(),
		capAdd:          plain(),
		capDrop:         plain(),
		ulimits:         *opts.NewUlimitOpt(nil),
		logOpts:         opts.NewListOpts(opts.ValidateEnv),
		remove: removals{
			env: plain(), labels: plain(), containerLabels: plain(), groups: plain(), hosts: plain(), mounts: plain(),
			constraints: plain(), resources: plain(), secrets: plain(), configs: plain(),
			dns: plain(), dnsSearch: plain(), dnsOption: plain(), sysctls: plain(), ulimits: plain(), networks: plain(),
		},
	}
}

// commonFlags are the flags that create and update share, grouped, and alphabetical in each group.
func (o *serviceOptions) commonFlags() []cli.Flag {
	flags := []cli.Flag{
		flags.Bool(&o.detach, "detach,d", detachUsage),
		flags.Bool(&o.quiet, "quiet,q", "Suppress progress output"),
		flags.Var(&o.replicas, "replicas", "Number of tasks"),
		flags.List(&o.capAdd, "cap-add", "Add Linux capabilities"),
		flags.List(&o.capDrop, "cap-drop", "Drop Linux capabilities"),
		flags.Var(flags.WindowsOption("credential-spec"), "credential-spec", "Credential spec of Windows containers: "+
			"not supported"),
		flags.String(&o.endpointMode, "endpoint-mode", "Endpoint mode (vip or dnsrr)"),
		flags.Var(&o.entrypoint, "entrypoint", "Overwrite the default ENTRYPOINT of the image"),
		flags.String(&o.health.cmd, "health-cmd", "Command to run to check health"),
		flags.Var(&o.health.interval, "health-interval", "Time between running the check (ms|s|m|h)"),
		flags.Int(&o.health.retries, "health-retries", "Consecutive failures needed to report unhealthy"),
		flags.Var(&o.health.startInterval, "health-start-interval", "Time between running the check during the start "+
			"period (ms|s|m|h)"),
		flags.Var(&o.health.startPeriod, "health-start-period", "Start period for the container to initialize before "+
			"counting retries towards unstable (ms|s|m|h)"),
		flags.Var(&o.health.timeout, "health-timeout", "Maximum time to allow one check to run (ms|s|m|h)"),
		flags.Bool(&o.health.none, "no-healthcheck", "Disable any container-specified HEALTHCHECK"),
		flags.String(&o.hostname, "hostname", "Container hostname"),
		flags.Bool(&o.init, "init", "Use an init inside each service container to forward signals and reap processes"),
		flags.Var(flags.WindowsOption("string"), "isolation",
			"Isolation of Windows containers: only \"default\" is supported"),
		flags.Var(&o.limitCPU, "limit-cpu", "Limit CPUs"),
		flags.Var(&o.limitMemory, "limit-memory", "Limit Memory"),
		flags.Int(&o.limitPids, "limit-pids", "Limit maximum number of processes (0 = unlimited)"),
		flags.String(&o.logDriver, "log-driver", "Logging driver for service"),
		flags.List(&o.logOpts, "log-opt", "Logging driver options"),
		flags.Bool(&o.noResolveImage, "no-resolve-image", "Do not query the registry to resolve image digest and "+
			"supported platforms"),
		flags.Var(&o.maxConcurrent, "max-concurrent", "Number of job tasks to run concurrently (default equal "+
			"to --replicas)"),
		flags.Int(&o.oomScoreAdj, "oom-score-adj", "Tune host's OOM preferences (-1000 to 1000)"),
		flags.Uint(&o.maxPerNode, "replicas-max-per-node", "Maximum number of tasks per node (default 0 = unlimited)"),
		flags.Bool(&o.readOnly, "read-only", "Mount the container's root filesystem as read only"),
		flags.Var(&o.reserveCPU, "reserve-cpu", "Reserve CPUs"),
		flags.Var(&o.reserveMemory, "reserve-memory", "Reserve Memory"),
		flags.String(&o.restart.condition, "restart-condition",
			`Restart when condition is met ("none", "on-failure", "any") (default "any")`),
		flags.Var(&o.restart.delay, "restart-delay", "Delay between restart attempts (ns|us|ms|s|m|h) (default 5s)"),
		flags.Var(&o.restart.maxAttempts, "restart-max-attempts", "Maximum number of restarts before giving up"),
		flags.Var(&o.restart.window, "restart-window", "Window used to evaluate the restart policy (ns|us|ms|s|m|h)"),
		flags.Var(&o.stopGrace, "stop-grace-period", "Time to wait before force killing a container (ns|us|ms|s|m|h) "+
			"(default 10s)"),
		flags.String(&o.stopSignal, "stop-signal", "Signal to stop the container"),
		flags.Bool(&o.tty, "tty,t", "Allocate a pseudo-TTY"),
		flags.String(&o.user, "user,u", "Username or UID (format: <name|uid>[:<group|gid>])"),
		flags.Bool(&o.registryAuth, "with-registry-auth", "Send registry authentication details to swarm agents"),
		flags.String(&o.workdir, "workdir,w", "Working directory inside the container"),
	}
	flags = append(flags, o.update.flags(`"pause", "continue", "rollback"`)...)
	return append(flags, o.rollback.flags(`"pause", "continue"`)...)
}

// flags are --update-delay and so on, or --rollback-delay and so on, with the docker command's descriptions.
func (u *updateOptions) flags(actions string) []cli.Flag {
	delay, during, order, done := "Delay between updates", "an update", "Update order",
		"updated simultaneously (0 to update all at once)"
	if u.kind == "rollback" {
		delay, during, order, done = "Delay between task rollbacks", "a rollback", "Rollback order",
			"rolled back simultaneously (0 to roll back all at once)"
	}
	const units = " (ns|us|ms|s|m|h)"
	return []cli.Flag{
		flags.Duration(&u.delay, u.flag("delay"), delay+units),
		flags.String(&u.failureAction, u.flag("failure-action"),
			fmt.Sprintf(`Action on %s failure (%s) (default "pause")`, u.kind, actions)),
		flags.Var(&u.maxFailureRatio, u.flag("max-failure-ratio"), "Failure rate to tolerate during "+during),
		flags.Duration(&u.monitor, u.flag("monitor"),
			fmt.Sprintf("Duration after each task %s to monitor for failure%s (default 5s)", u.kind, units)),
		flags.String(&u.order, u.flag("order"), order+` ("start-first", "stop-first") (default "stop-first")`),
		flags.Uint(&u.parallelism, u.flag("parallelism"), "Maximum number of tasks "+done),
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
		flags.Var(&o.configs, "config", "Specify configurations to expose to the service"),
		flags.List(&o.constraints, "constraint", "Placement constraints"),
		flags.List(&o.containerLabels, "container-label", "Container labels"),
		flags.List(&o.dns, "dns", "Set custom DNS servers"),
		flags.List(&o.dnsOption, "dns-option", "Set DNS options"),
		flags.List(&o.dnsSearch, "dns-search", "Set custom DNS search domains"),
		flags.List(&o.env, "env,e", "Set environment variables"),
		flags.List(&o.envFile, "env-file", "Read in a file of environment variables"),
		flags.List(&o.resources, "generic-resource", "User defined resources that each task needs (KIND=NUMBER)"),
		flags.List(&o.groups, "group", "Set one or more supplementary user groups for the container"),
		flags.List(&o.hosts, "host", "Set one or more custom host-to-IP mappings (host:ip)"),
		flags.List(&o.labels, "label,l", "Service labels"),
		flags.String(&o.mode, "mode", `Service mode ("replicated", "global", "replicated-job", "global-job")`),
		flags.Var(&o.mounts, "mount", "Attach a filesystem mount to the service"),
		flags.String(&o.name, "name", "Service name"),
		flags.Var(&o.networks, "network", "Network attachments"),
		flags.Var(&o.prefs, "placement-pref", "Add a placement preference (spread=LABEL)"),
		flags.Var(&o.publish, "publish,p", "Publish a port as a node port"),
		flags.Var(&o.secrets, "secret", "Specify secrets to expose to the service"),
		flags.List(&o.sysctls, "sysctl", "Sysctl options"),
		flags.Var(&o.ulimits, "ulimit", "Ulimit options"),
	}
}

func (o *serviceOptions) updateFlags() []cli.Flag {
	rm := &o.remove
	return []cli.Flag{
		flags.Var(&o.updateArgs, "args", "Service command args"),
		flags.Var(&o.configs, "config-add", "Add or update a config file on a service"),
		flags.List(&rm.configs, "config-rm", "Remove a configuration file"),
		flags.List(&o.constraints, "constraint-add", "Add or update a placement constraint"),
		flags.List(&rm.constraints, "constraint-rm", "Remove a constraint"),
		flags.List(&o.containerLabels, "container-label-add", "Add or update a container label"),
		flags.List(&rm.containerLabels, "container-label-rm", "Remove a container label by its key"),
		flags.List(&o.dns, "dns-add", "Add or update a custom DNS server"),
		flags.List(&rm.dns, "dns-rm", "Remove a custom DNS server"),
		flags.List(&o.dnsOption, "dns-option-add", "Add or update a DNS option"),
		flags.List(&rm.dnsOption, "dns-option-rm", "Remove a DNS option"),
		flags.List(&o.dnsSearch, "dns-search-add", "Add or update a custom DNS search domain"),
		flags.List(&rm.dnsSearch, "dns-search-rm", "Remove a DNS search domain"),
		flags.List(&o.env, "env-add", "Add or update an environment variable"),
		flags.List(&rm.env, "env-rm", "Remove an environment variable"),
		flags.Bool(&o.force, "force", "Force update even if no changes require it"),
		flags.List(&o.resources, "generic-resource-add", "Add or update a user defined resource that each task needs "+
			"(KIND=NUMBER)"),
		flags.List(&rm.resources, "generic-resource-rm", "Remove a user defined resource by its kind"),
		flags.List(&o.groups, "group-add", "Add an additional supplementary user group to the container"),
		flags.List(&rm.groups, "group-rm", "Remove a previously added supplementary user group from the container"),
		flags.List(&o.hosts, "host-add", "Add a custom host-to-IP mapping (host:ip)"),
		flags.List(&rm.hosts, "host-rm", "Remove a custom host-to-IP mapping (host:ip)"),
		flags.String(&o.image, "image", "Service image tag"),
		flags.List(&o.labels, "label-add", "Add or update a service label"),
		flags.List(&rm.labels, "label-rm", "Remove a label by its key"),
		flags.Var(&o.mounts, "mount-add", "Add or update a mount on a service"),
		flags.List(&rm.mounts, "mount-rm", "Remove a mount by its target path"),
		flags.Var(&o.networks, "network-add", "Add a network"),
		flags.List(&rm.networks, "network-rm", "Remove a network"),
		flags.Var(&o.prefs, "placement-pref-add", "Add a placement preference (spread=LABEL)"),
		flags.Var(&rm.prefs, "placement-pref-rm", "Remove a placement preference (spread=LABEL)"),
		flags.Var(&o.publish, "publish-add", "Add or update a published port"),
		flags.Var(&rm.publish, "publish-rm", "Remove a published port by its target port"),
		flags.Bool(&o.rollBack, "rollback", "Rollback to previous specification"),
		flags.Var(&o.secrets, "secret-add", "Add or update a secret on a service"),
		flags.List(&rm.secrets, "secret-rm", "Remove a secret"),
		flags.List(&o.sysctls, "sysctl-add", "Add or update a Sysctl option"),
		flags.List(&rm.sysctls, "sysctl-rm", "Remove a Sysctl option"),
		flags.Var(&o.ulimits, "ulimit-add", "Add or update a ulimit option"),
		flags.List(&rm.ulimits, "ulimit-rm", "Remove a ulimit option"),
	}
}
