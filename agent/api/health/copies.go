package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/state"
)

// changeNamed is for how long a failover or a failed move is reported.
const changeNamed = 24 * time.Hour

// gapNamed is for how long a time that cannot be restored is reported: as long as the WAL is kept.
const gapNamed = 48 * time.Hour

// KindVolume is for the problems of a volume set. Their Name is the set's.
const KindVolume = "volume"

// setCheck collects the problems of a volume set.
type setCheck struct {
	*state.VolumeSet
	nodes []swarm.Node
	now   time.Time
	found []Problem
}

// copyProblems reports what would keep volumes from surviving the loss of their node, and their recent moves, restores
// and failovers.
func copyProblems(nodes []swarm.Node, sets []*state.VolumeSet, now time.Time) (out []Problem) {
	for _, s := range sets {
		c := setCheck{VolumeSet: s, nodes: nodes, now: now}
		isLeftOver := s.InPlace && len(s.Users) == 0 && !s.Policy.Active() // it ends by itself
		if len(s.Volumes) > 0 && !isLeftOver {
			c.holder()
			c.changes()
			c.requests()
			c.wal()
			c.migration()
		}
		c.faults()
		c.leftovers()
		out = append(out, c.found...)
	}
	return out
}

// followsMove reports whether a service mounts volumes that are on their way to another node.
func followsMove(service string, sets []*state.VolumeSet) bool {
	return slices.ContainsFunc(sets, func(s *state.VolumeSet) bool {
		change := cmp.Or(s.Change, s.Last)
		if s.Open() || change == nil {
			return false
		}
		isMove := change.Kind != state.ChangeFailover && change.Err == ""
		return isMove && slices.ContainsFunc(s.Users, func(u state.VolumeUser) bool { return u.Service == service })
	})
}

func (c *setCheck) add(severity, topic, command, format string, args ...any) {
	c.found = append(c.found, Problem{
		Severity: severity, Kind: KindVolume, ID: c.ID, Name: c.Name(), Command: command,
		Text: fmt.Sprintf(format, args...), Topic: topic, Code: setCode(topic),
	})
}

// setCode returns the code for a topic of a set. All other topics are about its snapshots and their copies.
func setCode(topic string) Code {
	switch word, _, _ := strings.Cut(topic, " "); word {
	case "holder", "move":
		return CodeVolumeHolder
	case "failover", "migration":
		return CodeVolumeFailover
	case "fork", "former":
		return CodeVolumeLeftover
	}
	return CodeVolumeCopy
}

func (c *setCheck) node(id string) swarm.Node {
	if i := slices.IndexFunc(c.nodes, func(n swarm.Node) bool { return n.ID == id }); i >= 0 {
		return c.nodes[i]
	}
	return swarm.Node{}
}

func (c *setCheck) name(id string) string {
	if id == state.OffSite {
		return "the off-site store"
	}
	return cmp.Or(c.node(id).Description.Hostname, c.node(id).ID, "a removed node")
}

func (c *setCheck) age(at time.Time) time.Duration { return max(c.now.Sub(at), 0).Round(time.Second) }

// holder checks the set's holder, the node on which its volumes are used, and then its snapshots and copies.
func (c *setCheck) holder() {
	inspect := "meshswarm volume inspect " + c.Volumes[0]
	if len(c.Paths) > 0 {
		inspect = "meshswarm volume snapshots " + c.Ref()
	}
	if c.Behind() && c.Change == nil {
		c.add(Error, "holder", inspect, "%s", c.Problem)
		return
	}
	if s := c.node(c.Holder).Status.State; s == "" || s == swarm.NodeStateDown {
		if c.Caches { // their tasks go on without them
			return
		}

		severity, command := Error, "meshswarm volume restore "+c.Ref()
		text := "is on " + c.name(c.Holder) + ", which is lost"
		if c.InPlace {
			text = "is on " + c.HolderName + ", which is lost (`meshswarm volume rm --force " + c.Ref() +
				"` gives it up)"
		}
		if c.Problem != "" {
			text += ", and " + c.Problem
		}
		text += "; copies: " + cmp.Or(c.copiesOfLostHolder(), "none")
		switch {
		case len(c.Users) == 0:
			severity = Warning
		case c.Policy.Failover > 0 && c.Problem == "": // a restore by hand would only give up the holder sooner
			severity, command = Warning, "meshswarm volume ls"
			text += fmt.Sprintf("; a failover is due %s after the loss", c.Policy.Failover)
		case s != "" && c.AwaitsHolder():
			text += fmt.Sprintf("; start %s, or if it is gone for good, give up its last writes with `%s`",
				c.name(c.Holder), command)
			command = "on " + c.name(c.Holder) + ": meshswarm up --detach"
		}
		if c.Change == nil {
			c.add(severity, "holder", command, "%s", text)
		}
		return
	}
	if c.node(c.Holder).Status.State == swarm.NodeStateUnknown { // its last report is from before a restore
		return
	}
	if c.Problem != "" {
		c.add(Warning, "placement", inspect, "%s", c.Problem)
	}
	log := "meshswarm node logs " + c.name(c.Holder)
	if c.Status.Fenced {
		c.add(Error, "holder", log,
			"is fenced: %s has lost its lease, so it blocks the volume's tasks from serving", c.name(c.Holder))
	}
	switch {
	case !c.Policy.Active() && c.BackupOnly: // it is among the gaps, unless the user has stopped all backups
	case !c.Policy.Active() && len(c.Users) > 0 && len(c.Places()) > 0:
		c.add(Info, "snapshots", inspect,
			"is no longer replicated, but its old snapshots are kept; set the label %s=0 to delete them",
			state.LabelVolumeCopies)
	case !c.Policy.Active():
	case c.Status.OverBudget:
		c.overBudget(inspect)
	case c.Status.Err != "":
		c.add(Warning, "snapshots", log, "has a problem with its snapshots: %s", c.Status.Err)
	default:
		c.copies()
		c.gaps()
		c.pauses(inspect)
	}
}

// copiesOfLostHolder lists the copies. None is up to date, even if no keeper is left to say when the WAL has ended.
func (c *setCheck) copiesOfLostHolder() string {
	s := c.Clone()
	for i := range s.Copies {
		s.Copies[i].Following = s.Copies[i].Following && len(s.Contacts) > 0
	}
	if !StoreMayBeNewer(s, c.nodes) {
		return s.CopiesText(c.name, c.now)
	}
	s.Policy.OffSite = ""
	s.Copies = slices.DeleteFunc(s.Copies, func(x state.VolumeCopy) bool { return x.Node == state.OffSite })
	if onNodes := s.CopiesText(c.name, c.now); onNodes != "" {
		return onNodes + ", " + c.inheritedBackup()
	}
	return c.inheritedBackup()
}

// inheritedBackup describes an off-site backup for which StoreMayBeNewer holds.
func (c *setCheck) inheritedBackup() string {
	x, what := c.Copy(state.OffSite), "data"
	if !x.WAL.IsZero() || c.Status.WAL != "" {
		what = "data and WAL"
	}
	age := "age unknown"
	if x.Snapshot != "" {
		age = fmt.Sprintf("at most %s old", c.age(x.UpTo(c.now)))
	}
	return fmt.Sprintf("%s (%s: it may have newer %s than this restored swarm knows of)", c.name(state.OffSite), age,
		what)
}

// copies reports the copies that fail or are late. A copy is late when it is overdue by one more snapshot interval,
// plus a minute for sending it.
func (c *setCheck) copies() {
	command := "meshswarm volume snapshots " + c.Ref()
	if ago := c.age(c.OffSiteEnded); ago < changeNamed {
		c.add(Warning, state.OffSite, command, "has had no off-site backup for %s, because the label %s was removed "+
			"from its service: if that was a mistake, set the label or x-copies.outside again", ago,
			state.LabelVolumeOffSite)
	}
	for _, id := range c.Places() {
		interval := max(c.Policy.Every, c.Status.Every)
		x, every := c.Copy(id), interval
		if id == state.OffSite {
			every = max(every, c.Policy.OffSiteEvery)
		}
		switch age := c.age(x.UpTo(c.now)); {
		case c.HasFinal(id) && len(c.Users) == 0: // no further snapshot is due
		case isAboutOwner(c.Reasons, x.Err): // see ownerProblems
		case advisesTakeOver(c.Reasons, x.Err):
			c.add(Warning, id, takeOver, "cannot be copied to %s: %s", c.name(id), x.Err)
		case x.Err != "":
			c.add(Warning, id, command, "cannot be copied to %s: %s", c.name(id), x.Err)
		case c.MayBeLost(id):
			c.add(Warning, id, command, "is being uploaded again, because %s has lost data: find out what deletes "+
				"its objects", c.name(id))
		case c.HasFinal(id): // it has all writes, however old it is
		case x.Snapshot == "":
			severity := Info
			if c.age(c.CreatedAt) > time.Hour && !slices.ContainsFunc(c.Places(),
				func(id string) bool { return c.Copy(id).Snapshot != "" }) {
				severity = Warning
			}
			c.add(severity, id, command, "has no copy on %s yet", c.name(id))
		case c.Policy.Failover > 0 && id != state.OffSite && age > c.MaxCopyAge():
			c.add(Warning, id, command, "has a copy on %s that is %s old, too old for a failover (%s=%s)",
				c.name(id), age, state.LabelVolumeMaxAge, c.MaxCopyAge())
		case age > every+interval+time.Minute:
			c.add(Warning, id, command, "has a copy on %s that is late: it is %s old, and a new copy is due every %s",
				c.name(id), age, every)
		}
	}
}

// gaps names the last time that the nodes, or the off-site store, should be able to restore with the WAL, and cannot.
// It is no warning, because nobody can close such a gap, and the present data is safe.
func (c *setCheck) gaps() {
	for _, id := range []string{c.Holder, state.OffSite} {
		x, place, flag := c.Copy(id), "the nodes", ""
		if x.Gaps == 0 || c.age(x.GapTo) > gapNamed {
			continue
		}
		if id == state.OffSite {
			place, flag = c.name(id), " --outside FILE"
		}
		earlier := ""
		if x.Gaps > 1 {
			earlier = fmt.Sprintf(", the last of %d such gaps", x.Gaps)
		}
		c.add(Info, "gap "+id, "meshswarm volume snapshots "+c.Ref()+flag,
			"cannot be restored from %s to a time between %s and %s UTC%s", place,
			x.GapFrom.UTC().Format(time.DateTime), x.GapTo.UTC().Format(time.DateTime), earlier)
	}
}

func (c *setCheck) changes() {
	const command, watch = "meshswarm volume ls", "meshswarm status --watch"
	switch last := c.Last; {
	case c.Change != nil && !c.Change.LeaseEnds.IsZero():
		c.add(Warning, "holder", command, "is restored on %s, but waits until %s UTC: its old node may still be "+
			"writing until its lease ends (%s)", c.name(c.Change.To), c.Change.LeaseEnds.UTC().Format(time.DateTime),
			state.LabelVolumeFailover)
	case c.Change != nil && c.Change.Kind == state.ChangeFailover:
		c.add(Warning, "holder", watch, "is being restored on %s from %s%s", c.name(c.Change.To), c.source(),
			c.progress())
	case c.Change != nil && c.Change.Kind == state.ChangeRestore:
		c.add(Info, "move", watch, "is being restored to snapshot %s (%s%s)", c.Change.Snapshot, c.Change.Phase,
			c.progress())
	case c.Change != nil:
		c.add(Info, "move", watch, "is moving from %s to %s (%s%s)", c.name(c.Holder), c.name(c.Change.To),
			c.Change.Phase, c.progress())
	case last == nil || c.age(last.Since) > changeNamed:
	case last.Err != "" && last.Kind == state.ChangeRestore:
		c.add(Info, "move", command,
			"could not be restored to snapshot %s %s ago: %s", last.Snapshot, c.age(last.Since),
			last.Err)
	case last.Err != "":
		c.add(Info, "move", command, "stayed where it was: its %s to %s ended %s ago, because %s", last.Name(),
			c.name(last.To), c.age(last.Since), last.Err)
	case last.Kind == state.ChangeFailover:
		severity := Info
		if c.age(last.Since) < recent && !last.ByHand && !last.Final { // writes may be missing, and nobody has watched
			severity = Warning
		}
		c.add(severity, "failover "+last.ID, command, "has been on %s since a %s %s ago, and %s",
			c.name(last.To), last.Name(), c.age(last.Since), c.FailoverText())
	}
}

// source names where a failover reads. Its target also asks the other places, and does not report if one is newer.
func (c *setCheck) source() string {
	switch from := c.Change.Source; {
	case from == state.OffSite:
		return c.name(from)
	case c.Copy(from).Snapshot == "":
		return "a copy"
	case len(c.Places()) > 1:
		return "the copy on " + c.name(from) + ", or a newer one"
	default:
		return "the copy on " + c.name(from)
	}
}

// progress returns a colon and the bytes that a change has transferred, or "" if its phase has counted none.
func (c *setCheck) progress() string {
	change := c.Change
	isCounting := change.Phase == state.PhaseCopying || change.Phase == state.PhaseRestoring
	if !isCounting || change.Bytes == 0 {
		return ""
	}
	text := ": " + units.BytesSize(float64(change.Bytes))
	if change.Total >= change.Bytes {
		text += " of " + units.BytesSize(float64(change.Total))
	}
	return text
}

// requests names the changes of services that have got no snapshot. They wait for another, or have gone ahead.
func (c *setCheck) requests() {
	for _, q := range c.Requests {
		if q.Service != "" && q.Err != "" {
			c.add(Warning, "request "+q.Service, "meshswarm volume snapshots "+c.Ref(),
				"could not be snapshotted for a change of service %s %s ago: %s", q.Service, c.age(q.Since), q.Err)
		}
	}
}

// faults names what the nodes of the set have reported.
func (c *setCheck) faults() {
	for _, f := range c.Faults {
		if slices.Contains(c.Nodes(), f.Node) {
			c.add(Warning, "fault "+f.Node, "meshswarm node logs "+c.name(f.Node), "has a problem on %s: %s",
				c.name(f.Node), f.Err)
			c.found[len(c.found)-1].Name = cmp.Or(strings.Join(c.Volumes, ", "), "(removed)")
		}
	}
}

// leftovers names what former holders still have.
func (c *setCheck) leftovers() {
	for _, f := range c.Former {
		if f.Err != "" {
			c.add(Warning, "former "+f.Node, "meshswarm node logs "+c.name(f.Node),
				"is still on its former holder %s: %s", c.name(f.Node), f.Err)
			c.found[len(c.found)-1].Name = strings.Join(f.Volumes, ", ")
		}
	}
	for _, f := range c.Forks {
		export := "meshswarm volume export " + f.Volume + " -o " + f.Volume + ".tar"
		c.add(Warning, "fork "+f.Volume, export, "holds the data that %s wrote before it was replaced: save what you "+
			"need, then remove it with `meshswarm volume rm %s`", c.name(f.Node), f.Volume)
		c.found[len(c.found)-1].Name = f.Volume
	}
}
