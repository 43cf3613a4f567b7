/* See mutex.h. */
#include "io/mutex.h"

#include "base/check.h"

void io_mutex_init(struct io_mutex *mutex)
{
    const int error = pthread_mutex_init(&mutex->system, NULL);
    CHECK(!error);
}

void io_mutex_lock(struct io_mutex *mutex)
{
    const int error = pthread_mutex_lock(&mutex->system);
    CHECK(!error);
}

bool io_mutex_try(struct io_mutex *mutex)
{
    return pthread_mutex_trylock(&mutex->system) == 0;
}

void io_mutex_unlock(struct io_mutex *mutex)
{
    const int error = pthread_mutex_unlock(&mutex->system);
    CHECK(!error);
}
