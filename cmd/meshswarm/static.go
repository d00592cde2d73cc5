//go:build linux && !laptop && cgo && !race && !asan && !msan

// Names are resolved by Go, as they are without cgo.
//
//go:debug netdns=go

package main

// `go install` turns cgo on wherever there is a C compiler, and a module cannot turn it off. Packages net and os/user
// then use the C library. This file has it linked into the program, because the program also runs where no library is:
// in a task's sandbox, in containers, and in gVisor's empty root. Where the link fails for lack of libc.a, install it
// (Fedora: glibc-static), or set CGO_ENABLED=0.

/*
#cgo LDFLAGS: -static

#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <malloc.h>
#include <netdb.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#ifdef __GLIBC__

// glibc's own look-ups load the machine's NSS modules, which can crash a static program. These take their place, and
// read the two files, as Go does without cgo.
#define LOOKUP(function, key_type, entry_type, path, next, matches)                                   \
	int function(key_type key, struct entry_type *e, char *buf, size_t n, struct entry_type **found) { \
		*found = NULL;                                                                                 \
		FILE *f = fopen(path, "re");                                                                   \
		if (f == NULL) return errno;                                                                   \
		int err;                                                                                       \
		while ((err = next(f, e, buf, n, found)) == 0 && !(matches)) {}                                \
		fclose(f);                                                                                     \
		return err == ENOENT ? 0 : err;                                                                \
	}
LOOKUP(getpwuid_r, uid_t, passwd, "/etc/passwd", fgetpwent_r, e->pw_uid == key)
LOOKUP(getpwnam_r, const char *, passwd, "/etc/passwd", fgetpwent_r, strcmp(e->pw_name, key) == 0)
LOOKUP(getgrgid_r, gid_t, group, "/etc/group", fgetgrent_r, e->gr_gid == key)
LOOKUP(getgrnam_r, const char *, group, "/etc/group", fgetgrent_r, strcmp(e->gr_name, key) == 0)

// The program calls none of these. With glibc's, the linker would warn.
int getgrouplist(const char *user, gid_t group, gid_t *groups, int *n) { return -1; }
int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
	return EAI_FAIL;
}
void freeaddrinfo(struct addrinfo *list) {}

// At its start glibc looks for the program's directory, and aborts if /proc/self/exe is not a path. In gVisor it is
// not, when the engine runs this program there to copy files. -1 means that the directory is unknown.
const char *_dl_get_origin(void) { return (const char *)-1; }

// Each new thread allocates about a kilobyte with malloc. gVisor's filter of system calls kills the sentry when malloc
// grows its heap, or counts the processors to add another. So there is one heap, large enough from the start. Its pages
// take no memory until they are used.
__attribute__((constructor)) static void reserve_heap(void) {
	mallopt(M_ARENA_MAX, 1);
	mallopt(M_MMAP_MAX, 0);
	mallopt(M_TRIM_THRESHOLD, INT_MAX);
	void *volatile heap = malloc(32 << 20);
	free(heap);
}

#if __has_include(<sys/rseq.h>)
#include <sys/rseq.h>
#include <sys/syscall.h>
#include <unistd.h>

// glibc has the kernel write into each thread's memory, for restartable sequences. The sentry forks processes that
// unmap all of theirs, and the next write would kill them. Later threads follow the first, which opts out here.
__attribute__((constructor)) static void unregister_rseq(void) {
	if (__rseq_size == 0) return;
	syscall(SYS_rseq, (char *)__builtin_thread_pointer() + __rseq_offset, __rseq_size < 32 ? 32 : __rseq_size,
		RSEQ_FLAG_UNREGISTER, RSEQ_SIG);
}
#endif

#endif
*/
import "C"
