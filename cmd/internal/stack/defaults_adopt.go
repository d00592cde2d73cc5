package stack

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// This file tells the user what today's defaults would change for an older stack, or do change with --adopt-defaults.

// newerDefault is a default that the stack did not have, with the services that it concerns.
type newerDefault struct {
	*stackdefaults.Default
	services []string
}

func (n newerDefault) String() string {
	const mostNamed = 3
	if count := len(n.services); count > mostNamed {
		return fmt.Sprintf("%s for %d services: %s", n.Name, count, n.Effect)
	}
	return n.Name + " for " + enumerate(n.services) + ": " + n.Effect
}

// newerDefaults returns the defaults that the deploy adopts, or without --adopt-defaults those that it could adopt.
func (plan *stackPlan) newerDefaults() (all []newerDefault) {
	if plan.before.Defaults >= stackdefaults.Today {
		return nil
	}
	for _, d := range stackdefaults.OfServices {
		newer := newerDefault{Default: d}
		for i := range plan.stack.Services {
			if s := &plan.stack.Services[i]; plan.gainsDefault(d, s) {
				newer.services = append(newer.services, s.Spec.Name)
			}
		}
		if len(newer.services) > 0 {
			all = append(all, newer)
		}
	}
	if services := plan.o.paths.NewDevices; len(services) > 0 {
		all = append(all, newerDefault{stackdefaults.Devices, services})
	}
	return all
}

// gainsDefault reports whether a service gets a default by adopting it, or would.
func (plan *stackPlan) gainsDefault(d *stackdefaults.Default, s *compose.Service) bool {
	if !plan.o.adopt {
		return slices.Contains(plan.before.Lacks(&s.Spec), d)
	}
	have, exists := plan.have.services[s.Spec.Name]
	isDecided := slices.Contains(plan.decided[s.Spec.Name], d)
	value := d.In(s.Spec.Labels)
	return exists && isDecided && d.Matters(&s.Spec) && value != "" && value != d.In(have.Spec.Labels)
}

// explainDefaults prints the defaults that the stack adopts or lacks, and those that are held back.
func (plan *stackPlan) explainDefaults() {
	newer := plan.newerDefaults()
	if plan.o.adopt {
		for _, text := range append(describeDefaults(newer, plan.o.paths.Adopts), plan.describeLostPorts()...) {
			fmt.Fprintf(plan.p.Out, "%-6s  %-7s  %s\n", "adopt", "default", text)
		}
	}
	if plan.o.adopt || plan.o.DryRun { // otherwise these services simply stay as they are
		for _, text := range plan.held {
			plan.note("%s", text)
		}
	}
	if !plan.o.adopt {
		plan.noteOlderSites()
		plan.printLacks(newer)
	}
}

// describeDefaults returns a line for each default, and for each change of a project path.
func describeDefaults(newer []newerDefault, paths []string) (lines []string) {
	for _, n := range newer {
		lines = append(lines, n.String())
	}
	for _, change := range paths {
		lines = append(lines, stackdefaults.ProjectPaths.Name+": "+output.OneLine(change))
	}
	return lines
}

// printLacks says in one line that today's defaults would change the stack. A dry run lists them.
func (plan *stackPlan) printLacks(newer []newerDefault) {
	lacks := describeDefaults(newer, nil)
	if len(lacks) == 0 {
		return
	}
	if !plan.o.DryRun {
		fmt.Fprintf(plan.p.Err, "Stack %s has older defaults: --dry-run lists what it lacks, and --adopt-defaults "+
			"adds that.\n", plan.stack.Name)
		return
	}
	fmt.Fprintf(plan.p.Err, "Stack %s has older defaults. --adopt-defaults adds these:\n", plan.stack.Name)
	for _, text := range lacks {
		fmt.Fprintln(plan.p.Err, "  "+text)
	}
}

// noteOlderSites names the settings that a service of an older stack does not get with its first site.
func (plan *stackPlan) noteOlderSites() {
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		have := plan.have.services[s.Spec.Name]
		isFirstSite := !hasSites(&have.Spec)
		lacks := plan.before.Lacks(&s.Spec)
		if !isFirstSite || !slices.Contains(lacks, stackdefaults.Order) {
			continue
		}
		labels := []string{stackdefaults.Order.Label()}
		if slices.Contains(lacks, stackdefaults.Probes) {
			labels = append(labels, stackdefaults.Probes.Label())
		}
		plan.dryRunNote("%sservice %s gets a site, but its updates still stop the old task first, because it may "+
			"rely on running only once. If it does not, add %s under deploy.labels", at(s), s.Spec.Name,
			strings.Join(labels, " and "))
	}
}
