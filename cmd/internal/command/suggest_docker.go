package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// What to use instead of commands and options of the docker command and of Compose that meshswarm does not have.

// CommandHints has the replacements of commands, by their path without the program's name.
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
	"start":    "`meshswarm up --detach` for this machine's node, `meshswarm scale SERVICE=1` for a service",
	"stop":     "`meshswarm down` for this machine's node, `meshswarm scale SERVICE=0` for a service",

	"builder build": "`meshswarm build`",
	"buildx build":  "`meshswarm build`",

	"compose":         "`meshswarm deploy --compose-file compose.yaml STACK`",
	"compose build":   "`meshswarm deploy --build STACK`",
	"compose config":  "`meshswarm stack config`",
	"compose cp":      "`meshswarm cp STACK_SERVICE:PATH PATH`",
	"compose down":    "`meshswarm stack rm STACK`",
	"compose exec":    "`meshswarm exec STACK_SERVICE COMMAND`",
	"compose logs":    "`meshswarm logs STACK`",
	"compose ls":      "`meshswarm stack ls`",
	"compose ps":      "`meshswarm stack ps STACK`",
	"compose restart": "`meshswarm service restart STACK_SERVICE`",
	"compose rm":      "`meshswarm stack rm STACK`",
	"compose run":     "`meshswarm run STACK_SERVICE COMMAND`",
	"compose scale":   "`meshswarm scale STACK_SERVICE=NUMBER`",
	"compose stop":    "`meshswarm stack rm STACK`",

	"node activate": "`meshswarm node update --availability active NODE`",
	"node drain":    "`meshswarm node update --availability drain NODE`",
	"node label":    "`meshswarm node update --label-add KEY=VALUE NODE`",
	"node pause":    "`meshswarm node update --availability pause NODE`",
	"service run":   "`meshswarm service create IMAGE`",
	"service start": "`meshswarm scale SERVICE=1`",
	"service stop":  "`meshswarm scale SERVICE=0`",
	"stack down":    "`meshswarm stack rm STACK`",
	"stack logs":    "`meshswarm logs STACK`",
}

// engineCommands are commands of docker for one machine's images and containers.
var engineCommands = strings.Fields("builder buildx commit container diff events export history " +
	"import manifest pause plugin rename search system trust unpause wait")

// CommandHint returns the replacement of an unknown command, "" if there is none. rest are the arguments after it.
func CommandHint(path, name string, rest []string, top []*cli.Command) string {
	_, path, _ = strings.Cut(path+" "+name, " ")
	if len(rest) > 0 {
		if does := CommandHints[path+" "+rest[0]]; does != "" {
			return does
		}
	}
	if does := CommandHints[path]; does != "" {
		return does
	}
	for _, group := range top { // "restart web", "pull nginx"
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
)

var deployHints = map[string]string{
	"-f": "-c FILE", "--file": "-c FILE", "--remove-orphans": "--prune",
	"-p": "the stack's name is the argument", "--project-name": "the stack's name is the argument",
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
	"meshswarm stack config": {"-f": "-c FILE", "--file": "-c FILE"},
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
		"--host":    "--host-add, or for the node to talk to, --host before the command",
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

// flagHint returns ": write FLAG", or "".
func flagHint(path, flag string) string {
	does := FlagHints[path][flag]
	if does == "" && slices.Contains([]string{"--host", "-H", "--context"}, flag) {
		return fmt.Sprintf(": it comes before the command: `meshswarm %s NAME%s`", flag,
			strings.TrimPrefix(path, "meshswarm"))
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
