// The only program in the images of the built-in engine's recorded folder. It has no library, so that an image takes a
// few hundred bytes in the repository. For x86-64.
//
//	small wait                  prints "waiting", and runs until it is killed
//	small listen                accepts connections at port 8080 and closes them, until it is killed
//	small serve                 answers HTTP requests at port 8080 with status 204, until it is killed
//	small cat FILE              prints a short file
//	small write FILE TEXT       writes a file
//	small dial IPV4 PORT        connects, and exits
//	small ask IPV4 PORT TEXT    connects, sends the text, and prints the beginning of the answer
enum { READ = 0, WRITE = 1, OPEN = 2, CLOSE = 3, PAUSE = 34, EXIT = 60, CREATE = 85 };
enum { SOCKET = 41, CONNECT = 42, ACCEPT = 43, BIND = 49, LISTEN = 50, INET = 2, STREAM = 1, PORT = 8080 };

static long call(long number, long a, long b, long c) {
	__asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c) : "rcx", "r11", "memory");
	return number;
}

static long put(long file, const char *text) {
	long n = 0;
	while (text[n]) n++;
	return call(WRITE, file, (long)text, n);
}

// copy prints what one read returns.
static long copy(long file) {
	char text[8192];
	long n = call(READ, file, (long)text, sizeof text);
	return n < 0 ? n : call(WRITE, 1, (long)text, n);
}

// serve answers each client's request, unless answer is null. It returns only if it fails.
static long serve(const char *answer) {
	static const unsigned char any[16] = {INET, 0, PORT >> 8, PORT & 255};
	long listener = call(SOCKET, INET, STREAM, 0);
	if (call(BIND, listener, (long)any, sizeof any) < 0 || call(LISTEN, listener, 16, 0) < 0) return -1;
	for (;;) {
		char request[8192];
		long client = call(ACCEPT, listener, 0, 0);
		if (answer && call(READ, client, (long)request, sizeof request) > 0) put(client, answer);
		call(CLOSE, client, 0, 0);
	}
}

// number reads digits, and skips the character after them.
static long number(char **text) {
	long n = 0;
	for (char c; (c = *(*text)++) >= '0';) n = 10 * n + c - '0';
	return n;
}

// dial returns the connection.
static long dial(char *host, char *port) {
	long n = number(&port);
	unsigned char to[16] = {INET, 0, n >> 8, n & 255};
	for (int i = 4; i < 8; i++) to[i] = number(&host);
	long server = call(SOCKET, INET, STREAM, 0);
	return call(CONNECT, server, (long)to, sizeof to) < 0 ? -1 : server;
}

// run returns a negative number if it fails.
static long run(long count, char **args) {
	switch (count) {
	case 2:
		if (args[1][0] == 'l') return serve(0);
		if (args[1][0] == 's') return serve("HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
		put(1, "waiting\n");
		for (;;) call(PAUSE, 0, 0, 0);
	case 3:
		return copy(call(OPEN, (long)args[2], 0, 0));
	case 4:
		if (args[1][0] == 'd') return dial(args[2], args[3]);
		return put(call(CREATE, (long)args[2], 0644, 0), args[3]);
	case 5:
		count = dial(args[2], args[3]);
		return put(count, args[4]) < 0 ? -1 : copy(count);
	}
	return -1;
}

void start(long *stack) { call(EXIT, run(stack[0], (char **)stack + 1) < 0 ? 3 : 0, 0, 0); }

__asm__(".globl _start\n_start: mov %rsp, %rdi\ncall start");
