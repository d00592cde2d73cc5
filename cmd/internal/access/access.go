// Package access has the commands that give users access to a swarm, and show what they did.
package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

const userTable = "table {{.Name}}\t{{.Role}}\t{{.Logs}}\t{{.Exec}}\t{{.Created}}\t{{.Expires}}\t" +
	"{{.CreatedBy}}\t{{.Stacks}}\t{{.Domains}}"

// The help texts of the flags that `access add` and `access update` share.
const (
	forceUsage = "Go on even if a deployer's stacks have something that leads out of them, such as a node's path, " +
		"or if its limits replace their tasks"
	memoryUsage        = "Memory limit of each task of a deployer's stacks"
	egressUsage        = `What a deployer's tasks and builds may reach outside the swarm ("public", "any")`
	sleepUsage         = "Longest time for which a deployer's idle stacks stay awake, such as 15m"
	removeVolumesUsage = "Allow a deployer to remove its stacks with their volumes (stack rm --volumes)"
)

// Command is `access`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "access", Usage: "Let users see or manage the swarm from their own machines",
		Subcommands: []*cli.Command{
			addCommand(p), importCommand(p), logCommand(p), listCommand(p), removeCommand(p), updateCommand(p),
		},
	}
}

// accessOptions are the flags of `access add`.
type accessOptions struct {
	request access.Request
	output  string
	port    uint64
	addrs   opts.ListOpts
	stacks  opts.ListOpts
	domains opts.ListOpts

	constraints   opts.ListOpts
	memory        opts.MemBytes
	egress        publicOnly
	sleep         time.Duration
	removeVolumes bool
}

// publicOnly is the value of --egress.
type publicOnly bool

func (p *publicOnly) Set(value string) error {
	if value != egress.Public && value != "any" {
		return errors.New("write public or any; x-egress in a Compose file narrows a service further")
	}
	*p = value == egress.Public
	return nil
}

func (p *publicOnly) String() string {
	if *p {
		return egress.Public
	}
	return ""
}

func (*publicOnly) Type() string { return "string" }

func addCommand(p *command.Program) *cli.Command {
	o := accessOptions{
		addrs: opts.NewListOpts(nil), stacks: opts.NewListOpts(nil), domains: opts.NewListOpts(nil),
		constraints: opts.NewListOpts(nil), request: access.Request{Validity: access.DefaultValidity},
	}
	return &cli.Command{
		Name: "add", Usage: "Give a user access, and write the file that they need", ArgsUsage: "NAME",
		Description: "The file contains a new key, which is generated here and never sent to the swarm. When you add " +
			"the first user, each manager opens a port for users.",
		Flags: []cli.Flag{
			flags.List(&o.addrs, "addr", "Address at which the user reaches a manager, instead of the managers' "+
				"own (host or host:port)"),
			flags.List(&o.constraints, "constraint", "Placement constraint for all tasks of a deployer's stacks, such "+
				"as node.labels.previews==true"),
			flags.List(&o.domains, "domain", "Host that a deployer may give to sites, such as shop.example.org or "+
				"'*.preview.example.org'"),
			flags.Var(&o.egress, "egress", egressUsage),
			flags.Bool(&o.request.Exec, "exec",
				"Allow a viewer to run commands in tasks, and so to read their environment variables and secrets"),
			flags.WithDefault(o.request.Validity.String(), flags.Var((*expiry)(&o.request.Validity), "expiry",
				"Time after which the access expires, such as 90d")),
			flags.Bool(&o.request.Force, "force", forceUsage),
			flags.Var(&o.memory, "limit-memory", memoryUsage),
			flags.Bool(&o.request.Logs, "logs", "Allow a viewer to read the logs of tasks"),
			flags.String(&o.output, "output,o", "File to write (default: NAME.access)"),
			flags.WithDefault(strconv.Itoa(access.DefaultPort),
				flags.Uint(&o.port, "port", "TCP port on which the managers serve users; the first user sets it")),
			flags.Bool(&o.removeVolumes, "remove-volumes", removeVolumesUsage),
			flags.String(&o.request.Role, "role", `What the user may do ("viewer", "deployer", "admin")`),
			flags.Duration(&o.sleep, "sleep", sleepUsage),
			flags.List(&o.stacks, "stack", "Make the user a deployer of this stack, or of those that match a pattern "+
				"such as 'preview-*'"),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			if err := o.complete(c.Args().First(), c.IsSet("port")); err != nil {
				return command.UsageError(c.Command.HelpName, "%w", err)
			}
			if o.isConfined() { // a swarm that is too old would add the user without these limits
				if _, err := api.New(node).Level(c.Context); err != nil {
					return err
				}
			}
			file := project.KeyFile{Path: o.output, Remedy: "with --output, name a file"}
			if err := project.RefuseMounted(c.Context, p, node, file); err != nil {
				return err
			}
			f, err := o.grant(c.Context, p, node)
			if err != nil {
				return err
			}
			fmt.Fprintf(p.Out, "Wrote %s. It contains a private key: pass it on as you would a password. With it:\n"+
				"  meshswarm --host %[1]s status\n  meshswarm access import %[1]s    # as docker contexts\n", o.output)
			tryManagers(c.Context, p, f)
			return nil
		}),
	}
}

// complete checks the flags, and fills in what follows from them.
func (o *accessOptions) complete(name string, hasPort bool) error {
	if o.stacks.Len()+o.domains.Len() > 0 || o.isConfined() {
		o.request.Role = cmp.Or(o.request.Role, api.RoleDeployer)
		o.request.Scope = &state.Scope{
			Stacks: o.stacks.GetSlice(), Domains: lowerCase(o.domains.GetSlice()), RemoveVolumes: o.removeVolumes,
			Confinement: state.Confinement{
				Constraints: o.constraints.GetSlice(), Memory: o.memory.Value(), PublicOnly: bool(o.egress),
				Sleep: o.sleep,
			},
		}
	}
	switch {
	case o.request.Role == "":
		return errors.New("choose the user's role: --role viewer or --role admin, or --stack STACK for a deployer")
	case o.port > 65535, hasPort && o.port == 0:
		return fmt.Errorf("--port %d: write a number from 1 to 65535", o.port)
	}
	o.request.Name, o.request.Port = name, uint16(o.port)
	for _, addr := range o.addrs.GetSlice() {
		host, port := splitAddr(addr, access.DefaultPort)
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return fmt.Errorf("--addr %s: the port is not a number from 1 to 65535", addr)
		}
		o.request.Hosts = append(o.request.Hosts, host)
	}
	if o.output == "" {
		o.output = name + ".access"
	}
	return o.request.Check()
}

// isConfined reports whether the flags set more for a deployer than stacks and domains.
func (o *accessOptions) isConfined() bool {
	return o.constraints.Len() > 0 || o.memory != 0 || bool(o.egress) || o.sleep != 0 || o.removeVolumes
}

// splitAddr splits host:port, where the port may be missing.
func splitAddr(addr string, defaultPort uint16) (host, port string) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return strings.Trim(addr, "[]"), strconv.Itoa(int(defaultPort))
	}
	return host, port
}

// grant adds the user and writes the access file. It creates the file first, so that a path that cannot be written does
// not leave a user without a key.
func (o *accessOptions) grant(
	ctx context.Context, p *command.Program, node *client.Client,
) (f *access.File, err error) {
	key, csr, err := access.NewKey()
	if err != nil {
		return nil, err
	}
	o.request.CSR = string(csr)
	out, err := os.OpenFile(o.output, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("%s exists: remove it, or name another file with --output", o.output)
	} else if err != nil {
		return nil, err
	}
	defer func() {
		if err = errors.Join(err, out.Close()); err != nil {
			_ = os.Remove(o.output)
		}
	}()
	if err := durable.MakePrivate(out); err != nil {
		return nil, err
	}
	g, err := api.New(node).AddUser(ctx, o.request)
	if err != nil {
		return nil, err
	}
	p.Warn(g.Warnings)
	f = &access.File{Name: g.User.Name, CA: []byte(g.CA), Cert: []byte(g.Cert), Key: key}
	for _, addr := range o.addrs.GetSlice() {
		host, port := splitAddr(addr, g.Port)
		f.Managers = append(f.Managers, access.Manager{Name: host, Addr: net.JoinHostPort(host, port)})
	}
	if f.Managers == nil {
		f.Managers = g.Managers
	}
	text, err := f.Encode()
	if err == nil {
		_, err = out.Write(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: run `meshswarm access rm %s`, and add the user again", err, o.request.Name)
	}
	return f, nil
}

// openingTime is how long `access add` waits for the managers to open their ports.
const openingTime = 5 * time.Second

// tryManagers connects to each manager with a new access file, and warns about those that do not answer from here.
func tryManagers(ctx context.Context, p *command.Program, f *access.File) {
	all, err := p.ManagerEndpoints(f)
	if err != nil {
		fmt.Fprintf(p.Err, "warning: %v\n", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, openingTime)
	defer cancel()
	errs := make([]error, len(all))
	var asking sync.WaitGroup
	for i, e := range all {
		asking.Go(func() {
			errs[i] = fmt.Errorf("no answer at %s", f.Managers[i].Addr)
			for ctx.Err() == nil && errs[i] != nil {
				if err := e.Probe(ctx); err == nil || ctx.Err() == nil {
					errs[i] = err
				}
				if errs[i] != nil {
					time.Sleep(50 * time.Millisecond)
				}
			}
		})
	}
	asking.Wait()
	for i, err := range errs {
		if err != nil {
			fmt.Fprintf(p.Err, "warning: cannot reach %s from here with this file: %v\n  Open that port in your "+
				"firewall; if the manager cannot open it, `meshswarm node logs` says why.\n", f.Managers[i].Name, err)
		}
	}
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "List the users who have access",
		Flags: []cli.Flag{
			flags.String(&list.Format, "format", command.FormatUsage),
			flags.Bool(&list.Quiet, "quiet,q", "Print only the names"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			all, err := api.New(node).Users(c.Context)
			if err != nil {
				return err
			}
			header := &userRow{Header: formatter.SubHeaderContext{
				"ID": formatter.NameHeader, "Name": formatter.NameHeader, "Role": "ROLE", "Logs": "LOGS",
				"Exec": "EXEC", "Created": "CREATED", "Expires": "EXPIRES", "CreatedBy": "CREATED BY",
				"Stacks": "STACKS", "Domains": "DOMAINS", "Constraints": "CONSTRAINTS", "Memory": "MEMORY",
				"RemoveVolumes": "REMOVE VOLUMES", "Egress": "EGRESS", "Sleep": "SLEEP",
			}}
			table := userTable
			if slices.ContainsFunc(all.Users, hasLimitColumns) {
				table += "\t{{.Constraints}}\t{{.Memory}}\t{{.RemoveVolumes}}\t{{.Egress}}"
			}
			if slices.ContainsFunc(all.Users, func(u state.User) bool { return (&userRow{user: u}).Sleep() != "" }) {
				table += "\t{{.Sleep}}"
			}
			return output.Table(list.Formatter(p, table, ""), header, all.Users,
				func(user state.User) formatter.SubContext { return &userRow{user: user} })
		}),
	}
}

// userRow has the columns of access ls; its methods are the fields of --format.
type userRow struct {
	formatter.HeaderContext
	user state.User
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *userRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *userRow) ID() string      { return r.user.Name }
func (r *userRow) Name() string    { return r.user.Name }
func (r *userRow) Role() string    { return r.user.Role }
func (r *userRow) Logs() bool      { return access.RightsOf(&r.user).Logs }
func (r *userRow) Exec() bool      { return access.RightsOf(&r.user).Exec }
func (r *userRow) Created() string { return output.Ago(r.user.Created) }

func (r *userRow) CreatedBy() string { return r.user.CreatedBy }
func (r *userRow) Stacks() string    { return strings.Join(pointer.Value(r.user.Scope).Stacks, ",") }
func (r *userRow) Domains() string   { return strings.Join(pointer.Value(r.user.Scope).Domains, ",") }

func (r *userRow) RemoveVolumes() bool {
	return r.user.Role == access.Admin || pointer.Value(r.user.Scope).RemoveVolumes
}

func (r *userRow) Constraints() string {
	return strings.Join(pointer.Value(r.user.Scope).Confinement.Constraints, ",")
}

func (r *userRow) Sleep() string {
	if after := pointer.Value(r.user.Scope).Confinement.Sleep; after > 0 {
		return after.String()
	}
	return ""
}

func (r *userRow) Memory() string {
	if limit := pointer.Value(r.user.Scope).Confinement.Memory; limit > 0 {
		return units.BytesSize(float64(limit))
	}
	return ""
}

func (r *userRow) Egress() string {
	return new(publicOnly(pointer.Value(r.user.Scope).Confinement.PublicOnly)).String()
}

// hasLimitColumns reports whether a user has something that the table shows only if somebody has it.
func hasLimitColumns(user state.User) bool {
	s := pointer.Value(user.Scope)
	return s.RemoveVolumes || !state.SameJSON(s.Confinement, state.Confinement{})
}

func (r *userRow) Expires() string {
	if time.Now().After(r.user.Expires) {
		return "expired"
	}
	return r.user.Expires.Local().Format("2006-01-02 15:04")
}

func removeCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Revoke users' access, and close their open connections",
		ArgsUsage: "NAME [NAME...]",
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			// Admins may remove themselves, and cannot ask afterwards.
			all, err := api.New(node).Users(c.Context)
			if err != nil {
				return err
			}
			var removed []string
			err = p.ForEachName(c.Args().Slice(), func(name string) error {
				err := api.New(node).RemoveUser(c.Context, name)
				if err == nil {
					removed = append(removed, name)
				}
				return err
			})
			p.Warn(createdWarnings(all.Users, removed))
			return err
		}),
	}
}

// createdWarnings names the users who keep the access that removed users have given them.
func createdWarnings(users []state.User, removed []string) (warnings []string) {
	for _, creator := range removed {
		var names, described []string
		for _, u := range users {
			if u.CreatedBy == creator && !slices.Contains(removed, u.Name) {
				names = append(names, u.Name)
				described = append(described, u.Name+" ("+u.Role+")")
			}
		}
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("warning: %s has added %s, whose access continues: to end it, run "+
				"`meshswarm access rm %s`", creator, strings.Join(described, ", "), strings.Join(names, " ")))
		}
	}
	return warnings
}
