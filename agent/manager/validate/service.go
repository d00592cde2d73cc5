package validate

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

const (
	minCPU    = 1e6 // nano CPUs
	minMemory = 4 << 20
	maxName   = 63
)

// dnsName matches names that are valid as a DNS component.
var dnsName = lazyregexp.New(`^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*$`)

func validateName(name string) error {
	switch {
	case name == "":
		return apierr.Invalid("meta: name must be provided")
	case !dnsName.MatchString(name):
		return apierr.Invalid("name must be valid as a DNS name component")
	case len(name) > maxName:
		return apierr.Invalid("name must be 63 characters or fewer")
	}
	return nil
}

func validateService(s *swarm.ServiceSpec) error {
	if err := validateName(s.Name); err != nil {
		return err
	}
	for _, validate := range []func(*swarm.ServiceSpec) error{
		validateTask, validatePlacement, validateUpdates, validateOwnLabels, validateTaskLabels, validateOwnNetwork,
		validateFixedAddresses, Egress,
		validateSchedule, validateHooks,
	} {
		if err := validate(s); err != nil {
			return err
		}
	}
	if err := validateMode(s.Mode); err != nil {
		return err
	}
	return validateEndpoint(s.EndpointSpec)
}

func validateTask(s *swarm.ServiceSpec) error {
	t := &s.TaskTemplate
	if t.Runtime != swarm.RuntimeContainer {
		return apierr.Invalid("unsupported runtime")
	}
	if t.ContainerSpec == nil {
		return apierr.Invalid("mismatched Runtime and *Spec fields")
	}
	if err := validateResources(t.Resources); err != nil {
		return err
	}
	if err := validateRestart(t.RestartPolicy); err != nil {
		return err
	}
	return validateContainer(t.ContainerSpec, s.Labels)
}

func validateResources(r *swarm.ResourceRequirements) error {
	if r == nil {
		return nil
	}
	var amounts [][2]int64
	if r.Limits != nil {
		amounts = append(amounts, [2]int64{r.Limits.NanoCPUs, r.Limits.MemoryBytes})
		if r.Limits.Pids < 0 {
			return apierr.Invalid("invalid pids limit %d: must not be negative", r.Limits.Pids)
		}
	}
	if r.Reservations != nil {
		amounts = append(amounts, [2]int64{r.Reservations.NanoCPUs, r.Reservations.MemoryBytes})
	}
	for _, a := range amounts {
		if a[0] != 0 && a[0] < minCPU {
			return apierr.Invalid("invalid cpu value %g: Must be at least %g", float64(a[0])/1e9, minCPU/1e9)
		}
		if a[1] != 0 && a[1] < minMemory {
			return apierr.Invalid("invalid memory value %d: Must be at least 4MiB", a[1])
		}
	}
	if r.Reservations == nil {
		return nil
	}
	return validateGeneric(r.Reservations.GenericResources)
}

// genericKind excludes characters that cannot be in the name of an environment variable or in lists of KIND=VALUE.
var genericKind = lazyregexp.New(`^[!-+\--<>-~]+$`)

// validateGeneric checks reserved generic resources. A service reserves an amount; the scheduler chooses which of a
// node's named resources it gets.
func validateGeneric(rs []swarm.GenericResource) error {
	seen := map[string]bool{}
	for _, r := range rs {
		d := r.DiscreteResourceSpec
		switch {
		case r.NamedResourceSpec != nil:
			return apierr.Invalid("invalid argument for resource %s: a service reserves an amount (%s=1), not one by "+
				"its name", r.NamedResourceSpec.Kind, r.NamedResourceSpec.Kind)
		case d == nil:
			return apierr.Invalid("invalid generic resource: no amount is given")
		case !genericKind.MatchString(d.Kind):
			return apierr.Invalid("invalid kind %q of a generic resource", d.Kind)
		case d.Value < 0:
			return apierr.Invalid("invalid argument for resource %s: %d must not be negative", d.Kind, d.Value)
		case seen[strings.ToLower(d.Kind)]:
			return apierr.Invalid("generic resource %s is listed twice", d.Kind)
		}
		seen[strings.ToLower(d.Kind)] = true
	}
	return nil
}

func validateRestart(p *swarm.RestartPolicy) error {
	if p == nil {
		return nil
	}
	switch p.Condition {
	case "", swarm.RestartPolicyConditionAny, swarm.RestartPolicyConditionNone, swarm.RestartPolicyConditionOnFailure:
	default:
		return apierr.Invalid("invalid RestartCondition: %q", p.Condition)
	}
	if p.MaxAttempts != nil && int64(*p.MaxAttempts) < 0 {
		return apierr.Invalid("TaskSpec: restart-max-attempts cannot be negative")
	}
	if p.Delay != nil && *p.Delay < 0 {
		return apierr.Invalid("TaskSpec: restart-delay cannot be negative")
	}
	if p.Window != nil && *p.Window < 0 {
		return apierr.Invalid("TaskSpec: restart-window cannot be negative")
	}
	return nil
}

func validateEndpoint(e *swarm.EndpointSpec) error {
	if e == nil {
		return nil
	}
	if e.Mode != swarm.ResolutionModeVIP && e.Mode != swarm.ResolutionModeDNSRR {
		return apierr.Invalid("invalid resolution mode: %q", e.Mode)
	}
	type published struct {
		port  uint32
		proto swarm.PortConfigProtocol
	}
	seen := map[published]bool{}
	for _, p := range e.Ports {
		if err := validatePort(p); err != nil {
			return err
		}
		if state.Ingress(p) && e.Mode == swarm.ResolutionModeDNSRR {
			return apierr.Invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
		}
		k := published{p.PublishedPort, p.Protocol}
		if p.PublishedPort != 0 && seen[k] {
			return apierr.Invalid("EndpointSpec: duplicate published ports provided")
		}
		seen[k] = true
	}
	return nil
}

func validatePort(p swarm.PortConfig) error {
	switch {
	case p.Protocol != swarm.PortConfigProtocolTCP && p.Protocol != swarm.PortConfigProtocolUDP:
		return apierr.Invalid("invalid protocol %q of a published port: use tcp or udp", p.Protocol)
	case p.PublishMode != swarm.PortConfigPublishModeIngress && p.PublishMode != swarm.PortConfigPublishModeHost:
		return apierr.Invalid("invalid publish mode %q: use ingress or host", p.PublishMode)
	case p.TargetPort == 0 || p.TargetPort > 65535:
		return apierr.Invalid("invalid target port %d: must be between 1 and 65535", p.TargetPort)
	case p.PublishedPort > 65535:
		return apierr.Invalid("invalid published port %d: must be at most 65535", p.PublishedPort)
	}
	return nil
}

// Service fills in a spec's defaults and checks it by itself.
func Service(spec swarm.ServiceSpec) (swarm.ServiceSpec, error) {
	spec, err := normalize(spec)
	if err != nil {
		return spec, err
	}
	_, err = placementConstraints(&spec)
	return spec, err
}

// ServiceInSwarm checks a service whose spec has passed Service against the swarm's secrets, configs and level. old is
// nil for a new service.
func ServiceInSwarm(v state.View, s, old *state.Service) error {
	return cmp.Or(checkReferences(v, s.Spec.TaskTemplate.ContainerSpec), checkTaskCount(s, old),
		checkNewConstraints(s, old), ServiceFeatures(v, s, old), checkOffSiteStore(v, s), checkSecretEnv(v, s))
}

// CheckService returns why every manager would reject a service's spec, whatever else is in the swarm; nil if the spec
// is valid by itself. It does not check placement constraints.
func CheckService(s swarm.ServiceSpec) error {
	_, err := normalize(s)
	return err
}

// maxRegistryAuth limits the credentials that are stored with a service. Tokens of cloud registries have some
// kilobytes.
const maxRegistryAuth = 64 << 10

// RegistryAuth checks an X-Registry-Auth header and returns what to store: nothing if it has no credentials. Errors do
// not repeat the header.
func RegistryAuth(encoded string) (string, error) {
	if encoded == "" {
		return "", nil
	}
	if len(encoded) > maxRegistryAuth {
		return "", apierr.Invalid("invalid %s header: larger than %d bytes", registry.AuthHeader, maxRegistryAuth)
	}
	raw, err := base64.URLEncoding.DecodeString(encoded)
	if err != nil {
		return "", apierr.Invalid("invalid %s header: must be a valid JSON object in base64 URL encoding",
			registry.AuthHeader)
	}
	var a registry.AuthConfig
	if json.Unmarshal(raw, &a) != nil {
		return "", apierr.Invalid("invalid %s header: must be a valid JSON object in base64 URL encoding",
			registry.AuthHeader)
	}
	if a.Username == "" && a.Password == "" && a.Auth == "" && a.IdentityToken == "" && a.RegistryToken == "" {
		return "", nil
	}
	return encoded, nil
}

// Settings that nothing in the swarm would apply are rejected by name, so that no user relies on them. The error says
// what to do instead.

// unsupportedService returns an error for the first such setting in a spec.
func unsupportedService(s *swarm.ServiceSpec) error {
	for _, f := range []func(*swarm.ServiceSpec) string{
		unsupportedRuntime, unsupportedContainer, unsupportedEndpoint,
	} {
		if what := f(s); what != "" {
			return apierr.NotSupported("service %s: %s", s.Name, what)
		}
	}
	return nil
}

func unsupportedRuntime(s *swarm.ServiceSpec) string {
	switch {
	case s.TaskTemplate.PluginSpec != nil || s.TaskTemplate.Runtime == swarm.RuntimePlugin:
		return "plugins do not run as services: install them at the nodes' engines (docker plugin install)"
	case s.TaskTemplate.NetworkAttachmentSpec != nil || s.TaskTemplate.Runtime == swarm.RuntimeNetworkAttachment:
		return "a network attachment is not a service: start a container in the network (docker run --network)"
	}
	return ""
}

func unsupportedContainer(s *swarm.ServiceSpec) string {
	c := s.TaskTemplate.ContainerSpec
	switch {
	case c == nil:
		return ""
	case c.Privileges != nil && c.Privileges.CredentialSpec != nil:
		return "a credential spec (--credential-spec) is for Windows containers, which are not supported"
	case !c.Isolation.IsDefault():
		return fmt.Sprintf("isolation %q is for Windows containers, which are not supported", c.Isolation)
	}
	for _, m := range c.Mounts {
		if m.Type == mount.TypeNamedPipe {
			return "named pipes (type=npipe) are for Windows containers, which are not supported"
		}
	}
	return ""
}

func unsupportedEndpoint(s *swarm.ServiceSpec) string {
	if s.EndpointSpec != nil {
		for _, p := range s.EndpointSpec.Ports {
			if Lowercase(p.Protocol) == swarm.PortConfigProtocolSCTP {
				return "SCTP ports cannot be published: only tcp and udp can"
			}
		}
	}
	for _, n := range s.TaskTemplate.Networks {
		if len(n.DriverOpts) > 0 {
			return "networks of the swarm have no driver options for a single service: leave out driver-opt"
		}
	}
	return ""
}
