/* A mutex, for short sections. Never hold one across io_wait() or a suspension: the simulator
 * runs all threads on one, and would wait for ever. It owns no resources. */
#ifndef WEFT_IO_MUTEX_H
#define WEFT_IO_MUTEX_H

#include <pthread.h>

struct io_mutex {
    pthread_mutex_t system;
};

void io_mutex_init(struct io_mutex *mutex);
void io_mutex_lock(struct io_mutex *mutex);
[[nodiscard]] bool io_mutex_try(struct io_mutex *mutex);
void io_mutex_unlock(struct io_mutex *mutex);

#endif
