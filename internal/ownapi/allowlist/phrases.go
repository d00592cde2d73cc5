package allowlist

import (
	"regexp"
	"strings"
	"sync"
)

// This file is only for the texts that versions up to 0.5 have left unmarked (reason.MarkUnknown). It is frozen: build
// a new message with package reason, and mark its private parts.
//
// The lists have alternatives of a regular expression, separated by | or a line break. # is a number or a duration, @
// the name or ID of an object, and % a path in a container.

// phrases may follow each other in any order. A phrase that is followed by a task's output belongs in causes instead,
// or that output could pass for further phrases.
const phrases = `
created|accepted|preparing|prepared|starting|started|finished|shutdown before it was assigned|shutdown
pending task scheduling|scheduler assigned task to node|task rejected by (constraint|volume) enforcer
task: non-zero exit \(-?#\)|dockerexec: unhealthy container|the task's container (is gone|was never started)
its machine restarted|it was stopped with its machine or its container engine
out of memory: the container reached its memory limit, or the node ran out
(create|start|stop|remove|inspect) (container|sandbox)|create volume|hand secrets and configs to the engine
image @: not on this node and cannot be (pulled|copied)
crashed # times in a row|waits before its next start|restart in #(, by the delay of the restart policy)?
waits until task @ has stopped, which uses the same files|the task before it runs until this one is prepared
port #/[a-z]+ is not served on @|no way from @(, @)*( and # more)? to @
no suitable node|# nodes? not available for new tasks|max replicas per node limit exceed
down|leaving|drained|paused|without a container engine
(held down after it went down repeatedly|insufficient resources|missing plugin|limits not supported) on # nodes?
(scheduling constraints not satisfied|unsupported platform|cannot fulfill requested CSI volume mounts) on # nodes?
bind mount source not found on # nodes?
host-mode port (needs privileges|already in use) on # nodes?|#[KMGT]i?B of memory|# CPUs?
the name has no address: point it at a node|port # is closed for the CA, or the name points elsewhere
the name points elsewhere, or its port # does not lead to the swarm|the validation has failed
the CA finds no public address for the name, or cannot query its DNS|a CAA record of the domain does not allow this CA
the name points at @, the address of node @, which is down|the CA does not find the TXT record of DNS-01
DNS-01 has failed|a wildcard needs a DNS credential
the CA (refuses|does not answer)|the CA's rate limit is reached|its own certificate cannot be used
it is your own|no public CA signs this name|Let's Encrypt cannot reach a swarm on loopback addresses
no node can open a port for sites|the swarm's authority cannot sign|a node of the swarm runs an older meshswarm
shares its identity with another machine|disk full or failing on # nodes?|its disk is full or fails
unreachable|node @ is disconnected|it goes on if the node returns before another task has taken over
it may still be running there, so it runs again only after its timeout, or .meshswarm node rm.|not finished after #
waiting for pre_start on a node that is down|its node is down: the job waits for it
its node is down: it goes on if the node returns, and the restart policy starts no other
failure (or early termination of|of pre_start) task @|(task @, )?which (was not running|had not finished) after #
(update paused|update rolled back) due to failure of pre_start of service @|it would write to a volume that is in use
(it |a task )?does not listen on port #|nor on any other|which its new site needs
(it |task @ |a task )?does not answer GET (\*\.)?@ on port #|no response( yet)?|no connection|the TLS handshake failed
5[0-9][0-9]( Internal Server Error| Not Implemented| Bad Gateway| Service Unavailable| Gateway Timeout)?
the connection ended without a valid response|check its logs, or if that is intended
add a health check or the label meshswarm.update.probe=false|task @ does not listen on port #
(update paused|rollback paused|update rolled back) due to (task @|a site's new port)
a site's new port|which was not ready after #|a site stays on its former port|because
although the one before it did: its published port refuses clients
heartbeat failure|its container engine does not answer|no container can start there
went down # times within # minutes; the next tasks come in #
update (in progress|completed)|rollback completed|manually requested rollback
rebalancing: # tasks? moves?|rebalance completed: # tasks? moved
(update paused|rollback paused|update rolled back)( due to failure or early termination of task @)?
(update paused|update rolled back) due to failure of pre_start task @(, which had not finished after #)?
waiting for pre_start(, whose task is [a-z]+)?|(post_start|pre_stop) failed|running post_start|waits for its next run
not finished within its time limit of #|its task was stopped, or lost with its node|no node can run it
its stack (is|was) stopped|(starts|stops) after (service @|deploy #)
another task would (get no node|run on @)|# of # nodes may take a task
the leader has not (made # of its tasks|looked for one) yet|waits for (an address|a node)
ended, and is about to be replaced|ended \([a-z]+|and is not restarted|by its restart policy
the restart condition is (none|on-failure, and it succeeded)|the # attempts( within #)? are used up
its node is down or gone|its node is drained: another task takes its place|@ is at it|is about to be started
moves to another node by the rebalance|waits until the task before it has stopped, at most #
runs by version # of the spec; # is wanted|is to be replaced|the update has not begun
its turn in the update will come|(# more runs follow|one more run follows): at most # at a time
has # of at most # tasks of the service|its agent may not open ports below #|is (down|drained|paused)
(service|node|task|network|secret|config|volume) @ (not found|is ambiguous \(# matches found\))
No such (network|volume|exec instance): @|get @: no such volume|page not found|invalid filter '@'
task @ does not run: it is [a-z]+|node @ (does not answer|is down)
client version # is too (new|old)\. (Maximum|Minimum) supported API version is #
The swarm does not have a leader|The swarm's leader does not answer yet|This node is not a swarm manager
403 Forbidden|404 Not Found|500 Internal Server Error|501 Not Implemented|503 Service Unavailable
is not healthy yet|assigned node no longer meets constraints|a volume of the task is drained
sandbox (died|does not answer)|attach to the network|list (containers|volumes)|pulling the image
the command meshswarm\.volumes\.before of service @|it took more than #|it was cancelled|it has not ended yet
this node's engine (cannot limit|is rootless)|the service asks for gVisor
neither the service nor its image has a command|the output of a one-off command is for admins
tasks that (keep an unnamed volume|write to a volume or folder in gVisor) stop first
a task stops first where it holds the host-mode port or the resources that the new one needs
the swarm was restored, and might be a drill|the swarm has no DNS provider|the DNS provider has no zone for this name
extend the credential to its zone, or remove the option dns|the name is too long for its owner record
the DNS provider accepts changes, but does not show them
meshswarm swarm (take-over|update --dns-provider cloudflare:SECRET)
`

// openings count only before all phrases: the problems of volume sets, the notes of deploys, the problems that depend
// on hidden fields (health.Public), and the messages of the log that begin with "task".
const openings = `
has nodes for only # of # copies|stays on the drained node @, with its tasks|gets no failover by itself
fits on none of its keepers|has no node for a failover|has copies only of its files on @
does not get the outside, keep or keepers that service @ asks for|has no failover while service @
is neither copied at one instant nor moved with volume @|has no copies outside, because there is no secret @
has changed nodes since the state to which the managers were restored|one of its nodes was removed
the managers were restored to an earlier state|the swarm has no (further|other) node|no other node has a copy
current|queued|(undone except for|differs in) @(, @)*|undone|superseded by (deploy #|a change of service @ by hand)
what ran before the first recorded deploy|rollback to #|(secret|config) @ is gone|service @:
runs # of # tasks|the others are starting|has set aside a damaged record|has a damaged image
may lose data: tasks of @(, @)* can write
loses the files in % whenever a task is replaced: if they matter, mount a named volume there
no longer has replica #, whose files in % remain in volume @ on @
no longer sees its files in %, which remain in volume @ on @|has files
runs on @ (with older files from an earlier run there|without (its earlier|the) files)
runs with the ulimit [a-z]+=#(, [a-z]+=#)*, the most that node @ allows|runs without
is the only node with the sites' TLS keys, so HTTPS depends on it: share them with a trusted worker
has a problem|has to leave its node|is adopted: its node is back|assigned
`

// oldCauses are our own words that count as causes, because those versions did not mark them.
const oldCauses = `
insufficient resources|missing plugin|unsupported platform|scheduling constraints not satisfied
has no copy yet|lacks the last writes|has a copy that is older|is not known to fence the lost node
may lack the last writes|it was stopped, too|it has crashed, too
has a failing disk|has availability (drain|pause)|does not satisfy|free some space|file locks do not work
the service has no login|the registry is busy|no manager has it|not replicated|it was not healthy once
`

// alternatives turns phrases or openings into a regular expression.
func alternatives(list string) string {
	expand := strings.NewReplacer("\n", "|", "#", `[0-9][0-9.hms]*`, "@", `[\w][\w.:/@-]*`, "%", `/[\w./-]*`)
	return "(?:" + expand.Replace(strings.TrimSpace(list)) + ")"
}

// known matches the phrases at the beginning of a text, and knownCause a cause anywhere. They are compiled at their
// first use.
var (
	known = sync.OnceValue(func() *regexp.Regexp {
		const end = `\)*(?:[:;,.] | \(| |$)`
		re := regexp.MustCompile(`^(?:` + alternatives(openings) + end + `)*(?:` + alternatives(phrases) + end + `)*`)
		re.Longest()
		return re
	})
	knownCause = sync.OnceValue(func() *regexp.Regexp { return anyOf(causes + strings.TrimSpace(oldCauses)) })
)

// Text is Shown for an older release's text without marks. It returns the known beginning and, if there is more, the
// known causes in the rest and Hidden.
func Text(message string) string {
	if message == "" {
		return ""
	}
	start := known().FindString(message)
	if start == message {
		return message
	}
	rest := message[len(start):]
	start = strings.TrimRight(start, ":;,.( ")
	start += strings.Repeat(")", max(0, strings.Count(start, "(")-strings.Count(start, ")")))
	return withMatches(knownCause(), start, rest)
}
