use std::ptr::null_mut;
use std::sync::{Arc, Barrier, Condvar, Mutex, RwLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use super::{Results, same_as_linux};

#[test]
fn locks_of_std() {
    same_as_linux(|results| {
        let pair = Arc::new((Mutex::new(0), Condvar::new()));
        let barrier = Arc::new(Barrier::new(3));
        let threads: Vec<_> = (1..=2)
            .map(|number| {
                let (pair, barrier) = (pair.clone(), barrier.clone());
                thread::spawn(move || {
                    barrier.wait();
                    *pair.0.lock().unwrap() += number;
                    pair.1.notify_one();
                    number
                })
            })
            .collect();
        barrier.wait();
        let sum = pair.1.wait_while(pair.0.lock().unwrap(), |sum| *sum < 3).unwrap();
        results.note("sum", *sum);
        drop(sum);
        results
            .note("joined", threads.into_iter().map(|thread| thread.join().unwrap()).collect::<Vec<i32>>());
        let (_guard, result) = pair.1.wait_timeout(pair.0.lock().unwrap(), Duration::from_millis(5)).unwrap();
        results.note("timed out", result.timed_out());
        results.note("a panic", thread::spawn(|| std::panic::resume_unwind(Box::new(()))).join().is_err());
        let lock = RwLock::new(1);
        let (one, two) = (lock.read().unwrap(), lock.read().unwrap());
        results.note("readers", *one + *two);
        let (sender, receiver) = mpsc::sync_channel::<i32>(0);
        let thread = thread::spawn(move || receiver.iter().sum::<i32>());
        (0..10).for_each(|i| sender.send(i).unwrap());
        drop(sender);
        results.note("channel", thread.join().unwrap());
    });
}

/// Locks and threads of C libraries.
#[test]
fn locks_of_libc() {
    same_as_linux(|results: &mut Results| {
        // SAFETY: the lock outlives its users.
        unsafe {
            let lock: *mut libc::pthread_mutex_t = Box::into_raw(Box::new(libc::PTHREAD_MUTEX_INITIALIZER));
            let address = lock as usize;
            results.libc("lock", libc::pthread_mutex_lock(lock));
            results.libc("busy", libc::pthread_mutex_trylock(lock));
            let (sender, timed_out) = mpsc::channel();
            let thread = thread::spawn(move || {
                let lock = address as *mut libc::pthread_mutex_t;
                let mut soon = libc::timespec { tv_sec: 0, tv_nsec: 0 };
                libc::clock_gettime(libc::CLOCK_REALTIME, &raw mut soon);
                sender.send(libc::pthread_mutex_timedlock(lock, &raw const soon)).unwrap();
                (libc::pthread_mutex_lock(lock), libc::pthread_mutex_unlock(lock))
            });
            results.note("too late", timed_out.recv().unwrap());
            results.libc("unlock", libc::pthread_mutex_unlock(lock));
            results.note("the other thread", thread.join().unwrap());
            let mut semaphore = std::mem::zeroed();
            libc::sem_init(&raw mut semaphore, 0, 1);
            results.libc("semaphore", libc::sem_wait(&raw mut semaphore));
            results.libc("empty", libc::sem_trywait(&raw mut semaphore));
            let mut handle = 0;
            extern "C" fn body(argument: *mut libc::c_void) -> *mut libc::c_void {
                argument
            }
            results
                .libc("create", libc::pthread_create(&raw mut handle, std::ptr::null(), body, 7 as *mut _));
            let mut value = null_mut();
            results.libc("join", libc::pthread_join(handle, &raw mut value));
            results.note("value", value as usize);
        }
    });
}

#[test]
fn clocks() {
    same_as_linux(|results| {
        let start = Instant::now();
        thread::sleep(Duration::from_millis(20));
        results.note("slept long enough", start.elapsed() >= Duration::from_millis(20));
        // SAFETY: plain system calls.
        unsafe {
            let invalid = libc::timespec { tv_sec: 0, tv_nsec: 1_000_000_000 };
            results.libc("invalid", libc::nanosleep(&raw const invalid, null_mut()));
            let past = libc::timespec { tv_sec: 1, tv_nsec: 0 };
            let slept =
                libc::clock_nanosleep(libc::CLOCK_REALTIME, libc::TIMER_ABSTIME, &raw const past, null_mut());
            results.libc("until the past", slept);
            let mut now = 0;
            results.note("time", libc::time(&raw mut now) == now);
        }
    });
}

#[test]
fn a_thread_that_spins_lets_the_others_run_in_a_repeatable_order() {
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
    sim_kernel::run_twice(0..2, |_| {
        let is_ready = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(std::time::Duration::from_millis(2));
                is_ready.store(true, SeqCst);
            });
            while !is_ready.load(SeqCst) {
                std::hint::spin_loop();
            }
        });
    });
}
