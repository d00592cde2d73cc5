package command

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// What to use instead of the commands and options of Docker, Compose, kubectl, Kamal and systemctl that meshswarm does
// not have.

// CommandHints maps unknown commands, by their path without the program's name, to what to use instead.
var CommandHints = map[string]string{
	"attach":   "`meshswarm logs --follow SERVICE`, or `meshswarm exec -it SERVICE sh`",
	"create":   "`meshswarm service create IMAGE`",
	"images":   "`meshswarm image ls`",
	"init":     "`meshswarm up --detach`, which starts this machine's node and creates a swarm",
	"join":     "`meshswarm up --detach --join HOST --token TOKEN`",
	"kill":     "`meshswarm scale SERVICE=0`",
	"port":     "`meshswarm service ls`, which shows published ports",
	"rollback": "`meshswarm stack rollback STACK` or `meshswarm service rollback SERVICE`",
	"rm":       "`meshswarm service rm SERVICE` or `meshswarm stack rm STACK`",
	"rmi":      "`meshswarm image rm IMAGE`",
	"start": "`meshswarm up --detach` for this machine's node, `meshswarm stack start STACK` for a stack, " +
		"`meshswarm scale SERVICE=1` for a service",
	"stop": "`meshswarm down` for this machine's node, `meshswarm stack stop STACK` for a stack, " +
		"`meshswarm scale SERVICE=0` for a service",

	"history": "`meshswarm stack history STACK`, or `docker history` for an image",
	"ls":      "`meshswarm service ls`, `meshswarm stack ls` or `meshswarm node ls`",
	"pull":    "`meshswarm image pull`; for a stack, `meshswarm deploy` pulls the images itself",
	"restart": "`meshswarm service restart SERVICE`",

	"apply":     deployHint,
	"cordon":    "`meshswarm node update --availability pause NODE`",
	"delete":    "`meshswarm service rm SERVICE` or `meshswarm stack rm STACK`",
	"describe":  "`meshswarm service explain SERVICE` or `meshswarm service inspect --pretty SERVICE`",
	"drain":     "`meshswarm node update --availability drain NODE`",
	"edit":      "`meshswarm service update SERVICE`, or change the Compose file and run `meshswarm deploy`",
	"set":       "`meshswarm service update SERVICE`, or change the Compose file and run `meshswarm deploy`",
	"get":       "`meshswarm status`, or a list such as `meshswarm service ls` or `meshswarm node ls`",
	"get nodes": "`meshswarm node ls`",
	"get pods":  "`meshswarm ps`",
	"rollout": "`meshswarm stack history STACK`, `meshswarm stack rollback STACK` or `meshswarm service restart " +
		"SERVICE`",
	"uncordon": "`meshswarm node update --availability active NODE`",

	"app":      "`meshswarm ps`, `meshswarm logs SERVICE` or `meshswarm exec SERVICE COMMAND`",
	"audit":    "`meshswarm access log`",
	"disable":  "`meshswarm boot off` for this machine's node, `meshswarm scale SERVICE=0` for a service",
	"enable":   "`meshswarm boot on` for this machine's node; services always start with the swarm",
	"env":      "`meshswarm service update --env-add NAME=VALUE SERVICE`",
	"events":   "`meshswarm dashboard`, or `docker events` on a manager's meshswarm socket",
	"redeploy": "`meshswarm deploy` for a changed Compose file, or `meshswarm service restart SERVICE`",
	"reload":   "`meshswarm deploy` for a changed Compose file, or `meshswarm service restart SERVICE`",
	"server":   "`meshswarm node add ssh://USER@HOST`",
	"setup":    "`meshswarm node add ssh://USER@HOST`",
	"shell":    "`meshswarm exec -it SERVICE sh`",
	"ssh":      "`meshswarm exec -it SERVICE sh`",

	"cert":     sitesHint,
	"domain":   sitesHint,
	"ingress":  sitesHint,
	"site":     sitesHint,
	"cron":     "`meshswarm service ls`, which also lists jobs, or `meshswarm service run JOB` to run one now",
	"job":      "`meshswarm service ls`, which also lists jobs, or `meshswarm service run JOB` to run one now",
	"snapshot": "`meshswarm volume snapshot VOLUME` or `meshswarm volume snapshots`",
	"task":     "`meshswarm ps`",
	"token":    "`meshswarm join-token worker`",
	"user":     "`meshswarm access ls` or `meshswarm access add`",
	"webhook":  "`meshswarm notify ls` or `meshswarm notify add`",

	"df":            "`meshswarm system df`",
	"prune":         "`meshswarm system prune`",
	"builder prune": "`meshswarm system prune`",
	"builder build": "`meshswarm build`",
	"buildx build":  "`meshswarm build`",

	"compose":         deployHint,
	"compose build":   "`meshswarm deploy STACK`",
	"compose config":  "`meshswarm stack config`",
	"compose cp":      "`meshswarm cp STACK_SERVICE:PATH PATH`",
	"compose down":    "`meshswarm stack rm STACK`",
	"compose exec":    "`meshswarm exec STACK_SERVICE COMMAND`",
	"compose logs":    "`meshswarm logs STACK`",
	"compose ls":      "`meshswarm stack ls`",
	"compose ps":      "`meshswarm stack ps STACK`",
	"compose pull":    "`meshswarm deploy STACK`, which pulls the images itself",
	"compose restart": "`meshswarm service restart STACK_SERVICE`",
	"compose rm":      "`meshswarm stack rm STACK`",
	"compose run":     "`meshswarm run STACK_SERVICE COMMAND`",
	"compose scale":   "`meshswarm scale STACK_SERVICE=NUMBER`",
	"compose start":   "`meshswarm stack start STACK`",
	"compose stop":    "`meshswarm stack stop STACK`",

	"node activate": "`meshswarm node update --availability active NODE`",
	"node drain":    "`meshswarm node update --availability drain NODE`",
	"node join":     "`meshswarm node add ssh://USER@HOST`",
	"node label":    "`meshswarm node update --label-add KEY=VALUE NODE`",
	"node pause":    "`meshswarm node update --availability pause NODE`",
	"node restart":  "`meshswarm node reboot NODE`",
	"node replace": "`meshswarm node add ssh://USER@NEW`, `meshswarm volume move VOLUME --to NEW` for each volume, " +
		"and then `meshswarm node rm ssh://USER@OLD`",
	"service start": "`meshswarm scale SERVICE=1`",
	"service stop":  "`meshswarm scale SERVICE=0`",
	"stack inspect": "`meshswarm stack services STACK`, `meshswarm stack history STACK`, or `meshswarm service " +
		"inspect --pretty STACK_SERVICE`",
	"stack logs": "`meshswarm logs STACK`",
	"stack restart": "`meshswarm service restart STACK_SERVICE`, or `meshswarm stack stop STACK` and `meshswarm " +
		"stack start STACK`",
	"stack update":  deployHint,
	"stack status":  "`meshswarm stack services STACK` or `meshswarm status`",
	"swarm backup":  "`meshswarm backup FILE`",
	"swarm status":  "`meshswarm status`",
	"volume backup": "`meshswarm volume export VOLUME -o FILE` or `meshswarm volume snapshot VOLUME`",
	"web add":       "`meshswarm service update --web-add HOST:PORT SERVICE`, or x-web in the Compose file",
	"web inspect":   sitesHint,
	"web rm":        "`meshswarm service update --web-rm HOST SERVICE`",
}

const (
	deployHint = "`meshswarm deploy --compose-file compose.yaml STACK`"
	sitesHint  = "`meshswarm web ls`, which lists the sites and their certificates"
)

// synonyms maps the verbs of other tools to subcommands. The hint names the first subcommand that exists.
var synonyms = map[string][]string{
	"add": {"create"}, "create": {"add", "deploy"}, "new": {"create", "add"},
	"delete": {"rm"}, "destroy": {"rm"},
	"describe": {"inspect", "ls"}, "get": {"inspect", "ls"}, "show": {"inspect", "ls"}, "status": {"ps", "ls"},
	"edit": {"update", "rotate"}, "set": {"update", "rotate"}, "update": {"rotate"},
	"renew": {"retry"}, "switch": {"use"}, "undo": {"rollback"},
}

// engineCommands are commands of docker for one machine's images and containers.
var engineCommands = strings.Fields("builder buildx commit container diff export " +
	"import manifest pause plugin rename search trust unpause wait")

// CommandHint returns the replacement of an unknown command, "" if there is none. rest are the arguments after it,
// and siblings the commands that exist in its place.
func CommandHint(parent, name string, rest []string, siblings []*cli.Command) string {
	_, path, _ := strings.Cut(parent+" "+name, " ")
	if len(rest) > 0 {
		if does := CommandHints[path+" "+rest[0]]; does != "" {
			return does
		}
	}
	if does := cmp.Or(CommandHints[path], CommandHints[strings.TrimSuffix(path, "s")]); does != "" {
		return does
	}
	for _, word := range synonyms[name] {
		if slices.Contains(commandNames(siblings), word) {
			return fmt.Sprintf("`%s %s`", parent, word)
		}
	}
	for _, group := range siblings { // "inspect web", "push shop"
		if (group.Name == "service" || group.Name == "image") && slices.ContainsFunc(group.Subcommands,
			func(c *cli.Command) bool { return c.HasName(path) }) {
			return fmt.Sprintf("`meshswarm %s %s`", group.Name, path)
		}
	}
	if slices.Contains(engineCommands, path) {
		return fmt.Sprintf("`docker %s`, because it belongs to a machine's engine", path)
	}
	return ""
}

const volumeHint = "type=volume,source=NAME,target=/PATH, or type=bind,source=/HERE,target=/PATH"

const (
	upHint   = "`up` starts this machine's node; `meshswarm deploy -c FILE STACK` starts a Compose file"
	downHint = "`down` stops this machine's node; `meshswarm stack rm STACK` removes a stack, and keeps its volumes"

	configHint = "`meshswarm stack config` prints the merged Compose files"
)

var deployHints = map[string]string{
	"--remove-orphans": "--prune",
	"--force-recreate": "`meshswarm service restart SERVICE` replaces tasks that have not changed",
	"--pull":           "--resolve-image always, which is the default",
	"-p":               "the stack's name is the argument", "--project-name": "the stack's name is the argument",
}

var logsHints = map[string]string{
	"--lines": "--tail", "--no-log-prefix": "--raw",
	"--no-color": "leave it out, because meshswarm adds no colors to the log",
	"--previous": "`meshswarm logs SERVICE` includes the earlier tasks",
}

// serviceLogsHints are for Docker's command, which cannot search.
func serviceLogsHints() map[string]string {
	hints := maps.Clone(logsHints)
	hints["--grep"] = "`meshswarm logs` takes --grep"
	return hints
}

const detachHint = "`meshswarm run SERVICE COMMAND` starts a task that keeps running if your connection drops"

var execHints = map[string]string{
	"--index": "name the replica as SERVICE.NUMBER", "-d": detachHint, "--detach": detachHint,
}

// FlagHints has the replacements of options of `docker run` and of Compose, and of options of `service create` that
// have another name in `service update`.
var FlagHints = map[string]map[string]string{
	"meshswarm": {"-f": upHint, "--file": upHint, "-p": upHint, "--project-name": upHint},
	"meshswarm up": {
		"--host": "--hostname, or --join for a manager's address",
		"-f":     upHint, "--file": upHint, "--build": upHint + ", and takes --build", "--wait": upHint,
		"--remove-orphans": upHint, "--force-recreate": upHint, "--pull": upHint, "--env-file": upHint,
		"--profile": upHint,
	},
	"meshswarm down":         {"-v": downHint, "--volumes": downHint, "--remove-orphans": downHint, "--rmi": downHint},
	"meshswarm deploy":       deployHints,
	"meshswarm stack deploy": deployHints,
	"meshswarm config":       {"-f": configHint, "--file": configHint, "--services": configHint},
	"meshswarm logs":         logsHints,
	"meshswarm service logs": serviceLogsHints(),
	"meshswarm exec":         execHints,
	"meshswarm service exec": execHints,
	"meshswarm ps":           {"-A": "`meshswarm ps` already covers all stacks, and --all adds ended tasks"},
	"meshswarm volume restore": {
		"--path": "`meshswarm volume export VOLUME --snapshot newest --path PATH` reads single files",
	},
	"meshswarm scale": {"--replicas": "write SERVICE=REPLICAS"},
	"meshswarm service create": {
		"-i":                   "a service has no terminal: `meshswarm exec -it SERVICE sh` opens a shell in a task",
		"-m":                   "--limit-memory",
		"--memory":             "--limit-memory",
		"--memory-reservation": "--reserve-memory",
		"--cpus":               "--limit-cpu",
		"--pids-limit":         "--limit-pids",
		"--add-host":           "--host",
		"--dns-opt":            "--dns-option",
		"--group-add":          "--group",
		"--net":                "--network",
		"-v":                   "--mount " + volumeHint,
		"--volume":             "--mount " + volumeHint,
		"--tmpfs":              "--mount type=tmpfs,target=/PATH",
		"--shm-size":           "--mount type=tmpfs,target=/dev/shm,tmpfs-size=SIZE",
		"--gpus":               "--generic-resource GPU=NUMBER",
		"--restart":            "--restart-condition",
		"--rm":                 "--mode replicated-job",
		"--stop-timeout":       "--stop-grace-period",
		"--privileged":         "--cap-add, for each capability that it needs",
	},
	"meshswarm service update": {
		"--host":    "--host-add, or, to choose the node to connect to, --host before the command",
		"-e":        "--env-add",
		"-l":        "--label-add",
		"-p":        "--publish-add",
		"-v":        "--mount-add " + volumeHint,
		"--volume":  "--mount-add " + volumeHint,
		"-m":        "--limit-memory",
		"--memory":  "--limit-memory",
		"--cpus":    "--limit-cpu",
		"--restart": "--restart-condition",
	},
}

// flagHint returns the end of the error message for an unknown flag, such as ": write --tail", or "".
func (r *Reader) flagHint(flag string) string {
	does := FlagHints[r.path][flag]
	if does == "" && slices.Contains([]string{"--host", "-H", "--context"}, flag) {
		return fmt.Sprintf(": it comes before the command: `meshswarm %s NAME%s`", flag,
			strings.TrimPrefix(r.path, "meshswarm"))
	}
	asksForFormat := flag == "-o" || flag == "--output" || flag == "--json"
	if does == "" && asksForFormat && r.Find("format") != nil {
		does = "--format json"
	}
	if strings.HasPrefix(does, "-") {
		does = "write " + does
	}
	if does == "" {
		return ""
	}
	return ": " + does
}

// NoteStrayFlags prints a note if options follow the first argument, because the container gets those, as with docker.
func (p *Program) NoteStrayFlags(c *cli.Context) {
	word := c.Args().Get(1)
	r := Reader{Flags: c.Command.Flags, rest: c.Args().Slice()}
	help, err := false, error(nil)
	switch {
	case strings.HasPrefix(word, "--") && word != "--":
		help, err = r.long(word[2:])
	case strings.HasPrefix(word, "-") && word != "-":
		help, err = r.short(word[1:])
	default:
		return
	}
	if !help && err == nil {
		fmt.Fprintf(p.Err, "note: %s is passed to the container, because it comes after %s: options of %s come "+
			"before that\n",
			word, c.Args().First(), c.Command.HelpName)
	}
}
