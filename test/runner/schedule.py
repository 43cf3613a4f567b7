"""Runs builds and jobs side by side, as many as the CPUs allow.

A busy job takes a whole CPU, and one that mostly waits, as for a lease, a fraction. The longest jobs start first, as
soon as their programs are built, so that none is left running alone at the end.
"""
import concurrent.futures

BUSY, WAITING = 3, 1    # the load of a job
LOAD_PER_CPU = 6        # twice BUSY, because even busy suites wait for their servers to start and stop
MAX_JOBS = 20           # each has a slot, which gives it a range of ports


def _load_of(job):
    return WAITING if job.waits else BUSY


def run_all(builds, jobs, run_build, run_job, cpus, max_jobs=MAX_JOBS):
    """Yields the results of run_build(build) and run_job(job, slot) as they come. Nothing starts after a failed build.

    A job starts once the builds have made all of its `needs`.
    """
    builds, jobs = list(builds), sorted(jobs, key=lambda job: -job.seconds)
    free_slots, built = list(range(min(max_jobs, MAX_JOBS))), set()
    running, building = {}, None    # {future: (job, slot)}; the future of builds[0]
    with concurrent.futures.ThreadPoolExecutor(len(free_slots) + 1) as pool:
        while builds or jobs or running:
            if builds and not building:
                building = pool.submit(run_build, builds[0])
            room = LOAD_PER_CPU * cpus - sum(_load_of(job) for job, _ in running.values())
            room -= BUSY * cpus if building else 0
            for job in [job for job in jobs if built.issuperset(job.needs)]:
                # Shorter jobs must not overtake one that does not fit, or it would be the last to start.
                if not free_slots or _load_of(job) > room:
                    break
                jobs.remove(job)
                room -= _load_of(job)
                slot = free_slots.pop()
                running[pool.submit(run_job, job, slot)] = job, slot
            assert running or building, 'no build makes what these need: %s' % [job.name for job in jobs]
            futures = [*running, *([building] if building else [])]
            for future in concurrent.futures.wait(futures, return_when=concurrent.futures.FIRST_COMPLETED).done:
                if future is not building:
                    free_slots.append(running.pop(future)[1])
                elif future.result().failed:
                    builds, jobs, building = [], [], None
                else:
                    built.update(builds.pop(0).targets)
                    building = None
                yield future.result()
