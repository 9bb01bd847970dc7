/*
 * Lua includes this file as LUA_USER_H: see build.rs.
 *
 * Lua 5.1 hashes only 32 bytes of a string. Jobs of equal length that differ only in an id then collide, and a script
 * that reads N of them takes N * N steps. Redis hashes all bytes. So does this build, up to 128 KiB.
 *
 * lstring.c declares the distance between the hashed bytes in line 78, and uses it in line 80. With other line numbers
 * it does not compile.
 */
#ifdef lstring_c
#define STEP_IN_LINE_78 unused_step
#define STEP_IN_LINE_80 ((l >> 17) + 1)
#define STEP_IN_LINE(number) STEP_IN_LINE_##number
#define STEP_IN(line) STEP_IN_LINE(line)
#define step STEP_IN(__LINE__)
#endif
