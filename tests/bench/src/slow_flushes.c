// slow_flushes MILLISECONDS PROGRAM [ARGUMENT...]: delays each fsync and fdatasync of a program and of its descendants.
// It uses seccomp, because a preloaded library cannot intercept the system calls of Go programs.
#define _GNU_SOURCE
#include <err.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { MAX_WAITING = 4096, SECOND = 1000000000 };

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (int64_t)time.tv_sec * SECOND + time.tv_nsec;
}

static int intercept_flushes(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0) return -1;
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter);
}

int main(int count, char **arguments) {
    if (count < 3) errx(2, "usage: slow_flushes MILLISECONDS PROGRAM [ARGUMENT...]");
    int64_t delay = atoll(arguments[1]) * (SECOND / 1000);
    int listener = intercept_flushes();
    if (listener < 0) err(1, "--flush-ms needs seccomp notifications (Linux 5.5)");
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        execv(arguments[2], arguments + 2);
        err(1, "%s", arguments[2]);
    }
    int exited = syscall(SYS_pidfd_open, child, 0);
    if (exited < 0) err(1, "cannot start %s", arguments[2]);

    // All calls have the same delay, so they are due in the order of their arrival.
    static struct { uint64_t id; int64_t due; } waiting[MAX_WAITING];
    for (size_t first = 0, end = 0;;) {
        int64_t left = first < end ? waiting[first % MAX_WAITING].due - now() : SECOND;
        if (left <= 0) {
            struct seccomp_notif_resp response = {.id = waiting[first++ % MAX_WAITING].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
            // This fails if the caller was killed or interrupted. An interrupted call arrives again.
            ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
            continue;
        }
        struct pollfd events[] = {{exited, POLLIN, 0}, {listener, end - first < MAX_WAITING ? POLLIN : 0, 0}};
        if (ppoll(events, 2, &(struct timespec){left / SECOND, left % SECOND}, NULL) <= 0) continue;
        if (events[0].revents) break;
        struct seccomp_notif call = {0};
        if (events[1].revents & POLLIN && ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
            waiting[end % MAX_WAITING].id = call.id;
            waiting[end++ % MAX_WAITING].due = now() + delay;
        }
    }
    int status;
    return waitpid(child, &status, 0) == child && WIFEXITED(status) ? WEXITSTATUS(status) : 1;
}
