// Loaded into a server: no sync ends while the file that HUNG_DISK names exists.
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
  while (access(getenv("HUNG_DISK"), F_OK) == 0) usleep(10000);
  return syscall(SYS_fdatasync, file);
}
