package scope

import (
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// The kinds of references that are no objects of the store. A device is a volume with a driver or options.
const kindHost, kindPort, kindDevice state.Kind = "host", "port", "device"

// reference names something that a service uses. The name is in lower case, because most names ignore case.
type reference struct {
	kind state.Kind
	name string
}

func refer(kind state.Kind, name string) reference { return reference{kind, strings.ToLower(name)} }

// references has the names that some services use or depend on.
type references struct {
	names map[reference]bool
	// templates match the volumes whose names only tasks know.
	templates []*regexp.Regexp
}

func referencesOf(v state.View, specs ...*swarm.ServiceSpec) *references {
	r := &references{names: map[reference]bool{}}
	for _, s := range specs {
		r.add(state.KindService, s.Name)
		for _, a := range s.TaskTemplate.Networks {
			if n := findNetwork(v, a.Target); n != nil {
				r.add(state.KindNetwork, n.Spec.Name)
			} else {
				r.add(state.KindNetwork, a.Target)
			}
		}
		r.addContainer(v, s)
		r.addPorts(pointer.Value(s.EndpointSpec).Ports)
		r.add(state.KindSecret, s.Labels[state.LabelVolumeOffSite])
		for _, site := range state.SitesOf(s.Labels) {
			r.add(kindHost, site.Host)
			r.add(state.KindSecret, site.Secrets()...)
			r.add(state.KindService, authServices(stackOf(s), site)...)
		}
	}
	return r
}

func (r *references) add(kind state.Kind, names ...string) {
	for _, name := range names {
		if name != "" {
			r.names[refer(kind, name)] = true
		}
	}
}

func (r *references) addPorts(ports []swarm.PortConfig) {
	for _, p := range ports {
		if p.PublishedPort != 0 {
			r.add(kindPort, state.PortName(p))
		}
	}
}

func (r *references) addContainer(v state.View, s *swarm.ServiceSpec) {
	for _, ref := range contentsOf(v, s) {
		r.add(ref.kind, ref.name)
		if ref.object != nil {
			r.add(ref.kind, ref.object.Annotations().Name)
		}
	}
	for _, m := range pointer.Value(s.TaskTemplate.ContainerSpec).Mounts {
		switch {
		case m.Type != mount.TypeVolume:
		case isTemplate(m.Source):
			r.templates = append(r.templates, expansions(m.Source, s.Name))
		case isPlain(m):
			r.add(state.KindVolume, m.Source)
		default:
			r.add(state.KindVolume, m.Source)
			r.add(kindDevice, m.Source)
		}
	}
}

func (r *references) has(kind state.Kind, name string) bool {
	if r.names[refer(kind, name)] {
		return true
	}
	matches := func(re *regexp.Regexp) bool { return re.MatchString(name) }
	return kind == state.KindVolume && slices.ContainsFunc(r.templates, matches)
}

var (
	placeholder = lazyregexp.New(`(?s)\{\{.*?\}\}`)
	// fixedPlaceholder matches the placeholders whose values a deployer cannot choose.
	fixedPlaceholder = lazyregexp.New(`\{\{ *\.(Service\.(ID|Name)|Node\.(ID|Hostname)|Task\.(ID|Name|Slot)) *\}\}`)
)

func isTemplate(text string) bool { return strings.Contains(text, "{{") }

// expansions returns a pattern that matches at least every name that a template can expand to in a service's tasks.
func expansions(template, service string) *regexp.Regexp {
	if isTemplate(fixedPlaceholder.ReplaceAllString(template, "")) {
		start, _, _ := strings.Cut(template, "{{")
		template = strings.TrimSpace(start) + "{{}}"
	}
	pattern, texts := "", placeholder.Split(strings.ToValidUTF8(template, "?"), -1)
	for i, found := range placeholder.FindAllString(template, -1) {
		pattern += regexp.QuoteMeta(texts[i])
		if strings.Contains(found, ".Service.Name") {
			pattern += regexp.QuoteMeta(service)
		} else if strings.Contains(found, ".Task.Name") {
			pattern += regexp.QuoteMeta(service+".") + ".*"
		} else {
			pattern += ".*"
		}
	}
	re, err := regexp.Compile("(?i)^" + pattern + regexp.QuoteMeta(texts[len(texts)-1]) + "$")
	if err != nil {
		return regexp.MustCompile("")
	}
	return re
}

// authHost returns the host in a site's auth-url, or "".
func authHost(site sitespec.Site) string {
	u, err := url.Parse(site.AuthURL)
	if err != nil {
		return ""
	}
	return strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
}

// authServices returns the services that may answer a site's auth-url, as in sitespec.Site.FindAuthSite.
func authServices(stack string, site sitespec.Site) []string {
	host := authHost(site)
	if host == "" {
		return nil
	}
	return []string{stack + "_" + host, host}
}

// findNetwork finds a network as a stored spec or a deploy names it.
func findNetwork(v state.View, target string) *state.Network {
	if n := v.Network(target); n != nil {
		return n
	}
	return v.NetworkByName(target)
}

// contentRef is a secret or config that a service's tasks get.
type contentRef struct {
	kind     state.Kind
	id, name string
	// object is nil if it does not exist.
	object state.Content
}

// isMisnamed reports whether the ID belongs to an object that has never had the name.
func (r contentRef) isMisnamed() bool {
	if r.object == nil || r.id == "" {
		return false
	}
	return !slices.Contains([]string{"", r.object.Annotations().Name, r.object.Line().Name}, r.name)
}

func contentsOf(v state.View, s *swarm.ServiceSpec) (all []contentRef) {
	c := pointer.Value(s.TaskTemplate.ContainerSpec)
	for _, r := range c.Secrets {
		all = append(all, findContent(v, state.KindSecret, pointer.Value(r).SecretID, pointer.Value(r).SecretName))
	}
	for _, r := range c.Configs {
		all = append(all, findContent(v, state.KindConfig, pointer.Value(r).ConfigID, pointer.Value(r).ConfigName))
	}
	return all
}

// findContent finds a secret or config by its ID, or else by its name.
func findContent(v state.View, kind state.Kind, id, name string) contentRef {
	ref := contentRef{kind: kind, id: id, name: name}
	secret, config := v.Secret(id), v.Config(id)
	if id == "" {
		secret, config = v.SecretByName(name), v.ConfigByName(name)
	}
	if kind == state.KindSecret && secret != nil {
		ref.object = secret
	} else if kind == state.KindConfig && config != nil {
		ref.object = config
	}
	return ref
}

// identity returns a text that is equal for equal values.
func identity(values ...any) string {
	text, _ := json.Marshal(values) // plain data
	return string(text)
}
