# shellcheck shell=bash
# What the tests in the virtual machine of scripts/vm/run.sh share. They run as root, and end with `exit $failed`.
failed=0
check() { # WHAT, COMMAND…: the command has to succeed within five minutes
	local what=$1 end=$((SECONDS + 300))
	shift
	while [ $SECONDS -lt $end ]; do
		if "$@" >/tmp/out 2>&1; then
			echo "ok    $what"
			return
		fi
		sleep 5
	done
	echo "FAIL  $what: $(tail -n 3 /tmp/out)"
	failed=1
}
login=() # gives the account's commands the context of a security module
user() {
	"${login[@]}" setpriv --reuid 1000 --regid 1000 --init-groups \
		env -i PATH="$PATH" HOME=/home/user XDG_RUNTIME_DIR=/run/user/1000 "$@"
}
output() { # TEXT, COMMAND…: the command prints the text
	local text=$1
	shift
	"$@" 2>&1 | tee /tmp/output | grep -E -- "$text" || { cat /tmp/output; return 1; }
}
new_package() { # apt would replace the file in the same way
	{ cat /usr/bin/meshswarm && echo new; } >/usr/bin/new && chmod 755 /usr/bin/new && mv /usr/bin/new /usr/bin/meshswarm
}
refused() { # TEXT, COMMAND…: the command fails, and prints the text
	local text=$1
	shift
	! "$@" >/tmp/refusal 2>&1 && output "$text" cat /tmp/refusal
}
documented() { # TEXT: the account runs the guides' commands that have the text: a block, or one in backticks
	local commands
	commands=$(awk -v RS= -v text="$1" '/^    / && index($0, text)' /srv/*.md)
	commands=${commands:-$(grep -oh "\`[^\`]*$1[^\`]*\`" /srv/*.md | tr -d '`')}
	user bash -ec "${commands:?}"
}
box() { # makes /tmp/box.tar, the files of an image
	mkdir -p /tmp/box/bin && cp /bin/busybox /tmp/box/bin/ && tar -cf /tmp/box.tar -C /tmp/box .
}
