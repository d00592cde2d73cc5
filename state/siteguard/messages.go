package siteguard

import (
	"errors"
	"fmt"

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
