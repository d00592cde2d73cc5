// The only program in the images of the built-in engine's recorded folder. It has no library, so that an image takes a
// few hundred bytes in the repository. For x86-64.
//
//	small wait               prints "waiting", and runs until it is killed
//	small cat FILE           prints a short file
//	small write FILE TEXT    writes a file
enum { READ = 0, WRITE = 1, OPEN = 2, PAUSE = 34, EXIT = 60, CREATE = 85 };

static long call(long number, long a, long b, long c) {
	__asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
	return number;
}

static long put(long file, const char *text) {
	long n = 0;
	while (text[n]) n++;
	return call(WRITE, file, (long)text, n);
}

// run returns a negative number if it fails.
static long run(long count, char **args) {
	char text[256];
	switch (count) {
	case 2:
		put(1, "waiting\n");
		for (;;) call(PAUSE, 0, 0, 0);
	case 3:
		count = call(READ, call(OPEN, (long)args[2], 0, 0), (long)text, sizeof text);
		return count < 0 ? count : call(WRITE, 1, (long)text, count);
	case 4:
		return put(call(CREATE, (long)args[2], 0644, 0), args[3]);
	}
	return -1;
}

void start(long *stack) { call(EXIT, run(stack[0], (char **)stack + 1) < 0 ? 3 : 0, 0, 0); }

__asm__(".globl _start\n_start: mov %rsp, %rdi\ncall start");
