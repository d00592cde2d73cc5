package chaos

import (
	"maps"
	"slices"
	"strings"
)

// baseRelease is the content of /app/release in the base image.
const baseRelease = "base"

// sight is what a task sees: the contents of files by their paths, and the values of variables by their names.
type sight map[string]string

// inputs is what a deploy depends on, apart from the checkout's files.
type inputs struct {
	// mode, policy and tag are in the Compose file: a variable of web, the pull policy of api, and the tag of cache.
	mode, policy, tag string
	siteTag           string
	// overlay is the one of overlays that the stack is deployed with.
	overlay string
	// password is in .env, if the checkout has that.
	password string
	// releases has the content of each tag of cache in the registry.
	releases map[string]string
	// apiIsPushed is set once the registry has an image with the name that api is built under.
	apiIsPushed      bool
	removesLeftovers bool
}

// deployed is what the swarm has to have. Nothing in it comes from the swarm.
type deployed struct {
	// sights has what the tasks of each service see.
	sights     map[string]sight
	runningTag string
	// rotatedAway has the contents of the secret that rotations have replaced.
	rotatedAway []string
	// sent has the files that deploys have brought into the volume of ./html, and sentUntracked the paths among them
	// that git did not track. written has the files that tasks have changed there.
	sent          map[string]string
	sentUntracked []string
	written       map[string]string
}

const (
	tokenPath   = "/run/secrets/token"
	releasePath = "/app/release"
)

// recordDeploy notes what a successful deploy has to result in. That is the project, with three exceptions.
func (o *oracle) recordDeploy() {
	files := o.project.files

	// A content that was rotated away never comes back.
	token := files["token"]
	if slices.Contains(o.rotatedAway, token) {
		token = o.sights["web"][tokenPath]
	}

	// A public registry's outage does not block a deploy that keeps the tag.
	release := o.releases[o.tag]
	if o.registry.isDown() {
		release = o.sights["cache"][releasePath]
	}
	o.runningTag = o.tag

	// Ignored files stay.
	o.recordFiles()

	web := sight{releasePath: baseRelease, tokenPath: token}
	web["APP_PASSWORD"] = o.password
	web["APP_MODE"] = o.mode
	web["APP_EXIT"] = ""
	web.add(o.project.below("web/src"), "web/")
	web.add(o.project.below("conf"), "")

	api := sight{releasePath: baseRelease, "APP_LEVEL": strings.TrimPrefix(files["api.env"], "APP_LEVEL=")}
	api["APP_OVERLAY"] = o.overlay
	api.add(o.project.below("api/src"), "api/")

	site := sight{releasePath: baseRelease}
	site.add(o.sent, "")
	site.add(o.written, "")

	cache := sight{releasePath: release, tokenPath: token, "/app/settings": files["settings"]}
	o.sights = map[string]sight{"web": web, "api": api, "site": site, "cache": cache}
}

// add puts files of the project below /app, without a prefix of their paths.
func (s sight) add(files map[string]string, prefix string) {
	for path, content := range files {
		s["/app/"+strings.TrimPrefix(path, prefix)] = content
	}
}

// recordFiles notes what a successful deploy has to do to the volume of ./html.
func (o *oracle) recordFiles() {
	sent := o.project.below("html")
	for path, content := range o.sent {
		if !o.project.has(path) && o.project.ignores(path) {
			sent[path] = content
		}
	}
	o.sent = sent
	o.removesLeftovers = false

	isTracked := func(path string) bool { return o.project.tracked[path] }
	o.sentUntracked = slices.DeleteFunc(slices.Sorted(maps.Keys(sent)), isTracked)
	maps.DeleteFunc(o.written, func(path, content string) bool { return sent[path] == content })
}

// obstacle is a reason to refuse a deploy.
type obstacle struct {
	cause string
	// words have to be in the refusal.
	words []string
	// remove takes one of the ways out.
	remove func()
}

func (b obstacle) isNamedIn(output string) bool {
	return !slices.ContainsFunc(b.words, func(word string) bool { return !strings.Contains(output, word) })
}

// obstacles returns all reasons to refuse the next deploy.
func (o *oracle) obstacles() []obstacle {
	var all []obstacle
	if !o.project.has(".env") {
		all = append(all, obstacle{"the password would be emptied", []string{"PASSWORD", ".env"}, o.writeDotEnv})
	}
	if o.registry.isDown() && o.tag != o.runningTag {
		words := []string{"acme/cache:" + o.tag, "--resolve-image"}
		all = append(all, obstacle{"a new tag cannot be checked", words, func() { o.registry.setOutage(noOutage) }})
	}
	if o.apiIsPushed && o.policy != "build" && !o.registry.isDown() {
		words := []string{"acme/api", "pull_policy: build"}
		all = append(all, obstacle{"a registry's image would replace a build", words, func() { o.policy = "build" }})
	}

	for _, path := range o.sentUntracked {
		if !o.project.has(path) && !o.project.ignores(path) && !o.removesLeftovers {
			words := []string{path, "--remove-leftovers", ".gitignore"}
			all = append(all, obstacle{"the untracked " + path + " is missing", words, func() { o.decideOn(path) }})
		}
	}

	for _, path := range slices.Sorted(maps.Keys(o.written)) {
		ours := o.project.files[path]
		if ours != o.sent[path] && ours != o.written[path] {
			words := []string{path, "meshswarm cp"}
			all = append(all, obstacle{"a task has changed " + path + ", too", words, func() { o.resolve(path) }})
		}
	}
	return all
}

// decideOn keeps or removes a file that was sent as neither tracked nor ignored.
func (o *oracle) decideOn(path string) {
	if o.random.IntN(2) == 0 {
		o.project.commit(".gitignore", o.project.files[".gitignore"]+"/"+path+"\n")
	} else {
		o.removesLeftovers = true
	}
}

// resolve makes a file the same in the checkout and in the volume.
func (o *oracle) resolve(path string) {
	inTask := "/app/" + path
	switch {
	case o.random.IntN(2) == 0:
		o.project.commit(path, o.written[path])
	case o.project.has(path):
		o.must("cp", "-a", "./"+path, "shop_site:"+inTask)
		o.recordWrite(path, o.project.files[path])
	default:
		o.must("exec", "shop_site", "rm", inTask)
		delete(o.written, path)
		delete(o.sights["site"], inTask)
		delete(o.sent, path)
	}
}

// recordWrite notes that a file in the volume of ./html was changed through a task.
func (o *oracle) recordWrite(path, content string) {
	o.written[path] = content
	o.sights["site"]["/app/"+path] = content
}
