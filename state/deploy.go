package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// KindDeploy is the kind of Deploy.
const KindDeploy Kind = "deploy"

// MaxDeploys is how many deploys of a stack are kept.
const MaxDeploys = 10

// Outcome is how a deploy has ended, or how far it is.
type Outcome string

// The outcomes of a deploy.
const (
	// DeployUnfinished: its command is still at work, or was interrupted.
	DeployUnfinished Outcome = "unfinished"
	DeployInProgress Outcome = "in progress"
	// DeploySuperseded: the next deploy began while it was in progress.
	DeploySuperseded Outcome = "superseded"
	DeploySucceeded  Outcome = "succeeded"
	DeployFailed     Outcome = "failed"
)

// Deploy is an entry in the history of a stack: its services, as one deploy wanted them. It keeps no user from removing
// an image, secret or config. CreatedAt is when it began.
type Deploy struct {
	Stack string `json:"Stack"`
	// Number counts the stack's deploys from 1.
	Number int `json:"Number"`
	Header
	// StackID tells the stack from a removed one with the same name, whose deploys had the same numbers. It is empty in
	// a history that began before 0.6.
	StackID string `json:"StackID,omitempty"`
	User    string `json:"User,omitempty"`
	// Origin is a hash of the machine and directory that the files came from.
	Origin string `json:"Origin,omitempty"`
	// Commit is the Git commit of that directory, abbreviated. It ends in "-dirty" if tracked files were edited.
	Commit string `json:"Commit,omitempty"`
	// Restores is the Number of the deploy that a rollback returns to. Found is set for what ran before the first
	// deploy that was recorded.
	Restores int  `json:"Restores,omitempty"`
	Found    bool `json:"Found,omitempty"`
	// Services are in the order in which they are deployed.
	Services []DeployedService `json:"Services,omitempty"`
	// Secrets has the IDs that the names of its secrets stood for. Rotating a secret gives its name another ID.
	Secrets map[string]string `json:"Secrets,omitempty"`
	// Applied is when all services had got their specs, after their hooks had succeeded.
	Applied time.Time `json:"Applied,omitzero"`
	// Outcome is stored only when it is final. Error says why the deploy has failed or was superseded.
	Outcome Outcome `json:"Outcome,omitempty"`
	Error   string  `json:"Error,omitempty"`
	// Reasons has the private parts of Error.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// Level is the swarm's when the deploy was submitted, from feature.WaysBack on.
	Level int `json:"Level,omitempty"`
	// Safe is set if the stack's failed deploys are undone, and its sites probed.
	Safe bool `json:"Safe,omitempty"`
	// Record is nil until a command that knows it has deployed the stack.
	Record *StackRecord `json:"Record,omitempty"`
	// Run is the leader's progress. It is nil if the deploy command has carried out the deploy itself.
	Run *DeployRun `json:"Run,omitempty"`
	// Parts are the IDs of the parts that hold a large deploy (part.go). Only the store sets them.
	Parts []string `json:"-"`
}

// DeployedService is a service of a Deploy.
type DeployedService struct {
	// Spec refers to networks, secrets and configs by name. It has no number of replicas if the files set none.
	Spec swarm.ServiceSpec `json:"Spec"`
	// Once is set for a service that does its work whenever it is deployed, and ends, such as a migration.
	Once bool `json:"Once,omitempty"`
}

// SetOutcome sets Outcome, and Error with its marks.
func (d *Deploy) SetOutcome(outcome Outcome, why reason.Message) {
	d.Outcome = outcome
	d.Error = why.String()
	d.Reasons = reason.TableOf(why)
}

// Kind implements Object.
func (d *Deploy) Kind() Kind { return KindDeploy }

// Key implements Object. It sorts a stack's deploys by number.
func (d *Deploy) Key() string { return fmt.Sprintf("%s/%010d", d.Stack, d.Number) }

func (d *Deploy) setKey(key string) (err error) {
	at := strings.LastIndexByte(key, '/')
	d.Number, err = strconv.Atoi(key[at+1:])
	if err != nil || at < 0 {
		return fmt.Errorf("%w: deploy key %q", ErrInvalid, key)
	}
	d.Stack = key[:at]
	return nil
}

// CloneObject implements Object.
func (d *Deploy) CloneObject() Object { return d.Clone() }

// Clone returns a copy that shares nothing with d.
func (d *Deploy) Clone() *Deploy { return deepClone(d) }

// Deploys lists the deploys of a stack, the oldest first, or with "" those of all stacks.
func (v View) Deploys(stack string) []*Deploy {
	return slices.DeleteFunc(list[*Deploy](v, KindDeploy, stack), func(d *Deploy) bool {
		return stack != "" && d.Stack != stack
	})
}

// StackID returns Deploy.StackID of a stack. It reports false if the stack has no history.
func (v View) StackID(stack string) (id string, exists bool) {
	if stack == "" {
		return "", false
	}
	history := v.Deploys(stack)
	if len(history) == 0 {
		return "", false
	}
	return history[len(history)-1].StackID, true
}

// SecretNames returns the names of the secrets that a service's tasks, sites and off-site store use.
func SecretNames(s *swarm.ServiceSpec) (names []string) {
	if c := s.TaskTemplate.ContainerSpec; c != nil {
		for _, r := range c.Secrets {
			names = append(names, r.SecretName)
		}
	}
	for _, site := range SitesOf(s.Labels) {
		names = append(names, site.Secrets()...)
	}
	if name := s.Labels[LabelVolumeOffSite]; name != "" {
		names = append(names, name)
	}
	return names
}
