package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/go-connections/nat"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/sys/signal"
)

// configure applies an instruction that changes no file, and returns its entry in the history.
func (w *stagePlanner) configure(command instructions.Command) (history string, err error) {
	config := &w.s.Config.Config
	switch c := command.(type) {
	case *instructions.EnvCommand:
		for _, v := range c.Env {
			w.s.env = w.s.env.with(v.Key, v.Value)
			config.Env = variables(config.Env).with(v.Key, v.Value)
			history += " " + v.String()
		}
		return "ENV" + history, nil
	case *instructions.LabelCommand:
		labels := map[string]string{}
		for _, l := range c.Labels {
			labels[l.Key] = l.Value
			history += " " + l.String()
		}
		config.Labels = merged(config.Labels, labels)
		return "LABEL" + history, nil
	case *instructions.CmdCommand:
		//lint:ignore SA1019 BuildKit sets it
		config.ArgsEscaped = true
		config.Cmd, w.hasCmd = w.command(c.ShellDependantCmdLine), true
		return fmt.Sprintf("CMD %q", config.Cmd), nil
	case *instructions.EntrypointCommand:
		config.Entrypoint = w.command(c.ShellDependantCmdLine)
		if !w.hasCmd {
			config.Cmd = nil
		}
		return fmt.Sprintf("ENTRYPOINT %q", config.Entrypoint), nil
	case *instructions.HealthCheckCommand:
		config.Healthcheck = c.Health
		return fmt.Sprintf("HEALTHCHECK %q", c.Health.Test), nil
	case *instructions.ExposeCommand:
		ports, err := w.ports(c.Ports)
		config.ExposedPorts = merged(config.ExposedPorts, set(ports))
		return fmt.Sprint("EXPOSE ", ports), err
	case *instructions.VolumeCommand:
		if slices.Contains(c.Volumes, "") {
			return "", errors.New("a path of VOLUME is empty")
		}
		config.Volumes = merged(config.Volumes, set(c.Volumes))
		return fmt.Sprint("VOLUME ", c.Volumes), nil
	case *instructions.UserCommand:
		config.User = c.User
		return "USER " + c.User, nil
	case *instructions.StopSignalCommand:
		config.StopSignal = c.Signal
		_, err := signal.ParseSignal(c.Signal)
		return "STOPSIGNAL " + c.Signal, err
	case *instructions.ShellCommand:
		config.Shell = c.Shell
		return fmt.Sprint("SHELL ", c.Shell), nil
	case *instructions.MaintainerCommand:
		w.s.Config.Author = c.Maintainer
		return "MAINTAINER " + c.Maintainer, nil
	case *instructions.OnbuildCommand:
		config.OnBuild = append(config.OnBuild, c.Expression)
		return "", nil
	}
	return "", Unsupported("the instruction "+command.Name(), "leave it out")
}

// command returns the arguments of a command in either form.
func (w *stagePlanner) command(c instructions.ShellDependantCmdLine) []string {
	if !c.PrependShell {
		return c.CmdLine
	}
	shell := w.s.Config.Config.Shell
	if len(shell) == 0 {
		shell = []string{"/bin/sh", "-c"}
	}
	return append(slices.Clone(shell), strings.Join(c.CmdLine, " "))
}

// ports returns the ports of EXPOSE in the form 80/tcp. A variable may hold several.
func (w *stagePlanner) ports(words []string) (ports []string, err error) {
	for _, word := range words {
		r, err := w.process(w.lex, word, w.s.env)
		if err != nil {
			return nil, err
		}
		for _, spec := range r.Words {
			mappings, err := nat.ParsePortSpec(spec)
			if err = cmp.Or(err, w.charge(len(mappings)*len("65535/tcp"))); err != nil {
				return nil, err
			}
			for _, m := range mappings {
				ports = append(ports, string(m.Port))
			}
		}
	}
	return ports, nil
}

func set(keys []string) map[string]struct{} {
	m := map[string]struct{}{}
	for _, k := range keys {
		m[k] = struct{}{}
	}
	return m
}
