// A program with a habit that Python cannot show: host MODULE HABIT. The first token has one key, of Ed25519.

#include <assert.h>
#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

typedef unsigned long N;
// Places in CK_FUNCTION_LIST.
enum { INITIALIZE = 1, FINALIZE, SLOTS = 5, OPEN = 13, FIND_INIT = 27, FIND, FIND_FINAL, SIGN_INIT = 43, SIGN };
enum { OK, FUNCTION_FAILED = 6, MECHANISM_PARAM_INVALID = 0x71, EDDSA = 0x1057, THREADS = 8 };

static N (**module)(N, N, N, N, N);
static N session, key;

#define PICK(name, a, b, c, d, e, ...) module[name]((N)(a), (N)(b), (N)(c), (N)(d), (N)(e))
#define CALL(...) PICK(__VA_ARGS__, 0, 0, 0, 0, 0)

static void start(void) {
    N slot, count = 1, private = 3, template[] = {0, (N)&private, sizeof private};
    assert(CALL(INITIALIZE, 0) == OK && CALL(SLOTS, 1, &slot, &count) == OK && CALL(OPEN, slot, 4, 0, 0, &session) == OK);
    assert(CALL(FIND_INIT, session, template, 1) == OK && CALL(FIND, session, &key, 1, &count) == OK && CALL(FIND_FINAL, session) == OK);
}

static N sign(char *parameter) {
    char signature[64];
    N mechanism[] = {EDDSA, (N)parameter, strlen(parameter)}, room = sizeof signature;
    N code = CALL(SIGN_INIT, session, mechanism, key);
    return code ? code : CALL(SIGN, session, "x", 1, signature, &room);
}

static void sign_and_finalize(void) {
    assert(sign("") == OK && CALL(FINALIZE, 0) == OK);
}

// The threads share one session, so they wait for each other's locks.
static void *quarrel(void *rounds) {
    for (N round = 0; round < (N)rounds; round++) sign("");
    return NULL;
}

static void quarrel_and_sign(void) {
    pthread_t threads[THREADS];
    start();
    for (int it = 0; it < THREADS; it++) pthread_create(threads + it, NULL, quarrel, (void *)5);
    for (int it = 0; it < THREADS; it++) pthread_join(threads[it], NULL);
    sign_and_finalize();
}

static void close_files(void) {
    int ends[2];
    for (int file = 3; file < 100; file++) close(file);
    for (int it = 0; it < 20; it++) assert(pipe(ends) == 0);
    assert(CALL(INITIALIZE, 0) == FUNCTION_FAILED);
}

static void in_child(void (*work)(void)) {
    int status;
    if (fork() == 0) {
        alarm(60);
        work();
        _exit(0);
    }
    assert(wait(&status) > 0 && status == 0);
}

int main(int count, char **arguments) {
    assert(count == 3);
    ((N(*)(void *))dlsym(dlopen(arguments[1], RTLD_NOW), "C_GetFunctionList"))(&module);
    start();
    assert(sign("") == OK);
    if (strcmp(arguments[2], "forks-while-busy") == 0) {
        pthread_t thread;
        for (int it = 0; it < THREADS; it++) pthread_create(&thread, NULL, quarrel, (void *)-1);
        for (int it = 0; it < 20; it++) in_child(quarrel_and_sign);
        _exit(0);
    } else if (strcmp(arguments[2], "closes-its-files") == 0) {
        in_child(close_files);
    } else if (strcmp(arguments[2], "signs-at-exit") == 0) {
        atexit(sign_and_finalize);
    } else {
        int ends[2];
        assert(strcmp(arguments[2], "has-no-log") == 0 && pipe(ends) == 0 && close(ends[0]) == 0 && dup2(ends[1], 2) == 2);
        assert(sign("wrong") == MECHANISM_PARAM_INVALID);
    }
    return 0;
}
