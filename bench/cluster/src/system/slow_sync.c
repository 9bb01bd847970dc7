/* Preloaded into a server, this makes each sync take DELAY_NS longer. Unlike strace, it does not slow other system calls. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
    struct timespec left = {0, DELAY_NS};
    while (nanosleep(&left, &left) != 0) {
    }
    return (int)syscall(call, descriptor);
}

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }
