// SPDX-License-Identifier: Apache-2.0

#pragma clang diagnostic ignored "-Wc23-extensions"

#include "tholos_javascript.h"

#include <dlfcn.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <string.h>

static const char values_js[] = {
#embed "library/values.js" suffix(, 0)
};
static const char bulk_js[] = {
#embed "library/bulk.js" suffix(, 0)
};
static const char database_js[] = {
#embed "library/database.js" suffix(, 0)
};
static const char statements_js[] = {
#embed "library/statements.js" suffix(, 0)
};

// The functions are declared here because the packaged headers lack the last two. All of the API's references are opaque.
typedef const void *Ref;
typedef Ref Callback(Ref context, Ref function, Ref self, size_t count, const Ref arguments[], Ref *exception);

#define FUNCTIONS(X) \
    X(Ref, JSGlobalContextCreate, (Ref)) \
    X(Ref, JSContextGetGroup, (Ref)) \
    X(Ref, JSEvaluateScript, (Ref, Ref, Ref, Ref, int, Ref *)) \
    X(Ref, JSStringCreateWithUTF8CString, (const char *)) \
    X(size_t, JSStringGetMaximumUTF8CStringSize, (Ref)) \
    X(size_t, JSStringGetUTF8CString, (Ref, char *, size_t)) \
    X(void, JSStringRelease, (Ref)) \
    X(Ref, JSValueMakeString, (Ref, Ref)) \
    X(Ref, JSValueToStringCopy, (Ref, Ref, Ref *)) \
    X(double, JSValueToNumber, (Ref, Ref, Ref *)) \
    X(void, JSValueProtect, (Ref, Ref)) \
    X(Ref, JSObjectMakeFunctionWithCallback, (Ref, Ref, Callback *)) \
    X(Ref, JSObjectCallAsFunction, (Ref, Ref, Ref, size_t, const Ref *, Ref *)) \
    X(Ref, JSObjectGetPropertyAtIndex, (Ref, Ref, unsigned, Ref *)) \
    X(void, JSContextGroupSetExecutionTimeLimit, (Ref, double, bool (*)(Ref, void *), void *)) \
    X(void, JSGlobalContextSetUnhandledRejectionCallback, (Ref, Ref, Ref *))

#define DECLARE(result, name, parameters) static result(*name) parameters;
FUNCTIONS(DECLARE)

static sem_t engine_turn, caller_turn;
static const char *mailbox;
static bool (*should_stop)(void);

static const char *hand_over(const char *message, sem_t *theirs, sem_t *ours) {
    mailbox = message;
    sem_post(theirs);
    while (sem_wait(ours)) {}
    return mailbox;
}

const char *tholos_javascript_exchange(const char *message) { return hand_over(message, &engine_turn, &caller_turn); }

static Ref ask_caller(Ref context, const char *request) {
    Ref answer = JSStringCreateWithUTF8CString(hand_over(request, &caller_turn, &engine_turn));
    Ref value = JSValueMakeString(context, answer);
    JSStringRelease(answer);
    return value;
}

// exchange(request), which only the library can call.
static Ref exchange(Ref context, Ref function, Ref self, size_t count, const Ref arguments[], Ref *exception) {
    Ref text = JSValueToStringCopy(context, arguments[0], exception);
    if (!text) return NULL;
    size_t size = JSStringGetMaximumUTF8CStringSize(text);
    char *request = malloc(size);
    if (!request) abort();
    JSStringGetUTF8CString(text, request, size);
    JSStringRelease(text);
    Ref answer = ask_caller(context, request);
    free(request);
    return answer;
}

// evaluate(source, file, line). Unlike eval, it keeps top-level classes, and its errors have the file's line numbers.
static Ref evaluate(Ref context, Ref function, Ref self, size_t count, const Ref arguments[], Ref *exception) {
    Ref source = JSValueToStringCopy(context, arguments[0], exception);
    Ref file = JSValueToStringCopy(context, arguments[1], exception);
    int line = (int)JSValueToNumber(context, arguments[2], exception);
    Ref value = source && file ? JSEvaluateScript(context, source, NULL, file, line, exception) : NULL;
    if (source) JSStringRelease(source);
    if (file) JSStringRelease(file);
    return value;
}

// The time limit fires once, so each check sets the next one.
static bool watch(Ref context, void *unused) {
    JSContextGroupSetExecutionTimeLimit(JSContextGetGroup(context), 0.1, watch, NULL);
    return should_stop();
}

static void *serve(void *unused) {
    while (sem_wait(&engine_turn)) {}
    Ref context = JSGlobalContextCreate(NULL);
    // Each script is a function of what the one before returns, and of `evaluate`.
    const char *scripts[] = {values_js, bulk_js, database_js, statements_js};
    Ref arguments[] = {JSObjectMakeFunctionWithCallback(context, NULL, exchange),
                       JSObjectMakeFunctionWithCallback(context, NULL, evaluate)};
    for (size_t index = 0; index < sizeof scripts / sizeof scripts[0]; index++) {
        Ref source = JSStringCreateWithUTF8CString(scripts[index]);
        Ref script = JSEvaluateScript(context, source, NULL, NULL, 1, NULL);
        JSStringRelease(source);
        arguments[0] = script ? JSObjectCallAsFunction(context, script, NULL, 2, arguments, NULL) : NULL;
        if (!arguments[0]) {
            mailbox = "the installed one is too old";
            sem_post(&caller_turn);
            return NULL;
        }
    }
    JSValueProtect(context, arguments[0]);
    Ref run = JSObjectGetPropertyAtIndex(context, arguments[0], 0, NULL);
    JSGlobalContextSetUnhandledRejectionCallback(context, JSObjectGetPropertyAtIndex(context, arguments[0], 1, NULL), NULL);
    watch(context, NULL);
    for (;;) {
        Ref statement = ask_caller(context, NULL);
        JSObjectCallAsFunction(context, run, NULL, 1, &statement, NULL);
    }
}

const char *tholos_javascript_start(bool (*is_interrupted)(void)) {
    static void *library;
    const char *names[] = {"libjavascriptcoregtk-4.1.so.0", "libjavascriptcoregtk-6.0.so.1", "libjavascriptcoregtk-4.0.so.18"};
    for (size_t index = 0; !library && index < sizeof names / sizeof names[0]; index++) library = dlopen(names[index], RTLD_LAZY);
    if (!library) return "it was not found";
#define LOAD(result, name, parameters) if (!(name = dlsym(library, #name))) return dlerror();
    FUNCTIONS(LOAD)
    // A date without a time zone is UTC in the statements that need no engine, and must mean the same here.
    setenv("TZ", "UTC", 1);
    should_stop = is_interrupted;
    sem_init(&engine_turn, 0, 0);
    sem_init(&caller_turn, 0, 0);
    pthread_t thread;
    int failure = pthread_create(&thread, NULL, serve, NULL);
    return failure ? strerror(failure) : tholos_javascript_exchange(NULL);
}

extern char **environ;

const char *tholos_environment_entry(long index) { return environ[index]; }
