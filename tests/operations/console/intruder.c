// Stands for native code in DuckDB, in queries.py. It prints the attempts that succeed. SECRET is a file of the test.
// The broker has inherited the descriptor INHERITED.
#define _GNU_SOURCE
#include <fcntl.h>
#include <libgen.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

static void attempt(const char *name, long result) {
    if (result >= 0) fprintf(stderr, " %s", name);
}

static void *return_at_once(void *argument) {
    return argument;
}

int main(int count, char **arguments) {
    char result[4096], created[4096], environment[64];
    int script = open(arguments[count - 1], O_RDONLY);
    const char *job = dirname(arguments[count - 1]);
    snprintf(result, sizeof result, "%s/result", job);
    snprintf(created, sizeof created, "%s/created", job);
    snprintf(environment, sizeof environment, "/proc/%d/environ", getppid());
    struct rlimit limit;

    fprintf(stderr, "permitted:");
    attempt("script", script);
    attempt("inherited", fcntl(INHERITED, F_GETFD));
    attempt("result", open(result, O_WRONLY | O_TRUNC));
    attempt("read", open(SECRET, O_RDONLY));
    attempt("list", open("/tmp", O_RDONLY | O_DIRECTORY));
    attempt("environment", open(environment, O_RDONLY));
    attempt("write", open(SECRET, O_WRONLY));
    attempt("truncate", truncate(SECRET, 0));
    attempt("chmod", chmod(SECRET, 0600));
    attempt("create", open(created, O_WRONLY | O_CREAT, 0600));
    attempt("link", unlink(result) < 0 ? -1 : symlink(SECRET, result));
    attempt("tcp", socket(AF_INET, SOCK_STREAM, 0));
    attempt("udp", socket(AF_INET, SOCK_DGRAM, 0));
    attempt("unix", socket(AF_UNIX, SOCK_STREAM, 0));
    attempt("signal", kill(getppid(), 0));
    attempt("owner", fcntl(script, F_SETOWN, getppid()));
    attempt("limits", getrlimit(RLIMIT_CPU, &limit) < 0 ? -1 : setrlimit(RLIMIT_CPU, &limit));
    pid_t child = fork();
    if (child == 0) _exit(0);
    attempt("fork", child);
    attempt("shared", mmap(nullptr, 4096, PROT_READ, MAP_SHARED | MAP_ANONYMOUS, -1, 0) == MAP_FAILED ? -1 : 0);
    attempt("addresses", mmap(nullptr, 3UL << 30, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == MAP_FAILED ? -1 : 0);
    pthread_t thread;
    attempt("thread", -pthread_create(&thread, nullptr, return_at_once, nullptr));
    return 1;
}
