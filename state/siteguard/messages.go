package siteguard

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Err returns the refusal of the change, which names the remedy.
func (l Loss) Err() error {
	return l.refusal(func(line string) string { return "as in `" + line + "`" })
}

// ErrOfOther is Err for a change that leaves the service of Now alone, so that the remedy has to come before it.
func (l Loss) ErrOfOther() error {
	return l.refusal(func(line string) string {
		return "by first running `meshswarm service update --web-add " + line + " " + l.Now.Service + "`"
	})
}

// refusal is Err, with a function that says how to write a site.
func (l Loss) refusal(how func(line string) string) error {
	// Unless one deploy changes both services, the new site is added while the old one still has the route.
	isSeparate := l.Was.Service != l.Now.Service && (l.Was.Stack != l.Now.Stack || l.Was.Stack == "")

	site := *l.Now.Site
	var text string
	switch {
	case l.Now.Route() != l.URL() && isSeparate:
		site = siteAt(l)
		site.Standby = true
		text = fmt.Sprintf("%s would lose %s, because the site %s would serve it: to accept that, first give service "+
			"%s the site `%s`", l.URL(), l.Options(), l.Now.Route(), l.Now.Service, l.line(site))
	case l.Now.Route() != l.URL():
		site = siteAt(l)
		text = fmt.Sprintf("%s would lose %s, because the site %s of service %s would serve it: keep a guarded site "+
			"for it, or open it with the site `%s`", l.URL(), l.Options(), l.Now.Route(), l.Now.Service, l.line(site))
	case l.Source().Route() != l.URL():
		text = fmt.Sprintf("site %s of service %s would lose %s, which it has from %s: give it its own, or open it "+
			"with the option public, %s", l.URL(), l.Now.Service, l.Options(), l.Source().Route(), how(l.line(site)))
	default:
		text = fmt.Sprintf("site %s would lose %s: keep that, or remove it on purpose with the option public, %s",
			l.URL(), l.Options(), how(l.line(site)))
	}

	if opensToInternet(site) {
		text += ". That keeps it private; without allow, public also opens it to the internet"
	}
	return &sitespec.SiteError{Route: l.Now.Route(), Err: errors.New(text)}
}

// line returns the site that accepts the loss, and opens no private domain.
func (l Loss) line(s sitespec.Site) string {
	if opensToInternet(s) {
		s = keptPrivate(s, l.pools)
	}
	return publicLine(s)
}

// Note says that a rollback or a deploy has kept what the URL would lose.
func (l Loss) Note() string {
	text := fmt.Sprintf("note: %s keeps %s; to remove that, deploy it with the option public", l.URL(), l.Options())
	if opensToInternet(*l.Now.Site) {
		text += ", which opens it to the internet unless it has allow"
	}
	return text
}

// String names the path for users, and says why it is guarded.
func (g guardedPath) String() string {
	text := fmt.Sprintf("port %d", g.Port)
	if g.Path != "" {
		text = g.Path + " on " + text
	}

	if g.by == nil {
		return text + ", which had a guard"
	}
	return text + ", which is guarded at " + g.by.Route()
}

// whySite returns Opening.Why for a site.
func (b bypass) whySite(pools []netip.Prefix) reason.Message {
	guard := "give it a guard"
	if b.path != b.site.Path {
		guard = "add a guarded site for " + b.site.Host + b.path
	}

	const text = "is an unguarded way to %s: %s, or %s, as in `%s`"
	other, line := "open it with the option public", publicLine(*b.site.Site)
	if opensToInternet(*b.site.Site) {
		other = "admit all private clients"
		line = strings.TrimSuffix(publicLine(keptPrivate(*b.site.Site, pools)), ",public")
	}
	return reason.Sprintf(text, b.to.String(), guard, other, reason.Private(line))
}

// whyPublished returns Opening.Why for a published port.
func (b bypass) whyPublished() reason.Message {
	port, name := b.published, "a published port"
	if port.PublishedPort == 0 { // an address needs a number
		port.PublishedPort = port.TargetPort%1000 + 8000
	} else {
		name = fmt.Sprintf("the published port %d", port.PublishedPort)
	}

	mapping := fmt.Sprintf("%d:%d", port.PublishedPort, port.TargetPort)
	return reason.Sprintf("has %s as an unguarded way to %s: remove that port, or give it an address, as in `%s` for "+
		"the nodes themselves or `%s` for everybody (with other clients, in the label %s)", name, b.to.String(),
		loopback+":"+mapping, state.AllAddresses+":"+mapping, state.LabelPublish+state.PortName(port))
}
